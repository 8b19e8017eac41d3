"""A raftkv client over HTTP, for Python 3.9 or later, using only the standard library.

Copy this file into your project, or port it. docs/guides/other-languages.md explains the protocol.
Keys and values are text. If a Node.js client has a `keyPrefix`, add it to your keys.

A call tries the next node after a connection error, a 503, a 504, or three seconds without a response, and also if a
node rejects the certificate or password. After its timeout, it raises NOT_DONE or OUTCOME_UNKNOWN. It fails earlier
only after it has tried every node, and most have rejected it.

Each write has a request ID, so it takes effect only once, however often it is resent.

To retry after OUTCOME_UNKNOWN, repeat the call with `request_id=error.request_id`, and finish within ten minutes of
the first call. You can also pass a random ID of your own from the start. Never use one ID for two writes.

Create one Store at import, and use it from any thread or forked process, as under `gunicorn --preload` or in a
multiprocessing.Pool. In a forked child:

- The child picks its own node and opens its own connections. The parent's stay usable, with or without TLS.
  In a port, never use a connection that another process opened.
- A held lock stays with the parent: is_held() is false, commit() raises LOCK_LOST, and leaving the `with` block
  releases nothing. A daemon must take its locks after it forks.
- A follow() loop continues on a new stream. Threads do not survive a fork, so start a loop's thread in each worker.
- A RaftkvError can be pickled, so a pool passes it to the parent.

os.fork waits up to ten seconds for other threads' requests in flight, and holds back new ones, including renewals.
Otherwise the child could deadlock on a mutex of OpenSSL. This does not protect your own threads' use of TLS.
A thread that waits for a lock does not delay a fork.
"""

import base64
import http.client
import json
import logging
import math
import os
import random
import re
import selectors
import socket
import ssl
import struct
import threading
import time
import uuid
from collections import namedtuple
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

# Longer than an election, during which a healthy node holds requests.
NODE_TIMEOUT_SECONDS = 3
# A waiter repeats its request this often, so that it notices a frozen node, and a frozen waiter soon leaves the queue.
LOCK_REQUEST_SECONDS = 2
# A waiter that cannot join the queue polls this often. Each attempt uses up a request ID.
LOCK_POLL_SECONDS = 0.5
# A node does not queue a larger request.
QUEUED_VALUE_BYTES_MAX = 4096
# A healthy node sends heartbeats more often than this.
STREAM_IDLE_SECONDS_MAX = 10
# Retries wait for a random time up to this, so that clients do not keep colliding.
RETRY_DELAY_SECONDS_MAX = 0.1
# A follow() loop whose credentials are rejected retries this often, until they have been replaced.
REFUSED_RETRY_SECONDS = 1
# The cluster recognizes a request ID for ten minutes. The last copy needs some of that time to reach a node.
RESEND_SECONDS_MAX = 540
# A holder stops trusting its lock early, because its clock may run slower than the cluster's.
SAFE_TTL_FRACTION = 0.9
# Leaves time for one renewal to fail.
RENEWALS_PER_TTL = 3
# Enough for a connection, a TLS handshake and a response. Without a limit, a stuck thread would block every fork.
FORK_WAIT_SECONDS_MAX = 10

NETWORK_ERRORS = (OSError, http.client.HTTPException)
TLS_REFUSALS = re.compile('CERTIFICATE|UNKNOWN_CA|HANDSHAKE_FAILURE|WRONG_VERSION|RECORD_LAYER_FAILURE')
# These hold for every copy of a request. Any other error describes only one attempt.
FINAL_ERRORS = (404, 409, 412, 507)
IDS_FULL_HINT = 'The records of request IDs are full (REQUEST_IDS_FULL). See "Request IDs" in docs/guides/sizing.md.'
NODES_HINT = "nodes must be a list such as ['10.0.0.1:15211']. A URL must have no path, and a scheme matching `tls`."
ADDRESS_HINT = "Check that each address has a node's httpPort, and that `tls` matches the cluster's TLS settings."

Item = namedtuple('Item', 'value cas')
# `failure` is a RaftkvError if another node may do better, and `status` is then None.
# If `is_uncertain`, a copy of the request whose response is missing may have taken effect, or may still do so.
Response = namedtuple('Response', 'status cas body failure is_uncertain ttl', defaults=[None] * 4 + [False, None])
Stream = namedtuple('Stream', 'node connection socket response')

# Has no state that a child could inherit, or that the application could seed.
_random = random.SystemRandom()
_fork_depth = 0
_fork_guards = {}


def _current_process():
    """The pid alone could be that of a dead ancestor. The depth alone would miss a server that forks in C."""
    return os.getpid(), _fork_depth


def _count_fork():
    global _fork_depth
    _fork_depth += 1


class _ForkGuard:
    """Makes a fork wait for other threads' requests, or the child could inherit locked OpenSSL and resolver mutexes."""

    def __init__(self):
        self._gate, self._requests = threading.RLock(), set()

    @contextmanager
    def request(self):
        # Reentrant, because a signal handler may fork in the middle of its own thread's request.
        in_flight = threading.RLock()
        with in_flight:
            try:
                with self._gate:
                    self._requests.add(in_flight)
                yield
            finally:
                self._requests.discard(in_flight)

    def pause(self):
        self._gate.acquire()
        deadline = time.monotonic() + FORK_WAIT_SECONDS_MAX
        for in_flight in self._requests.copy():
            if in_flight.acquire(timeout=max(0, deadline - time.monotonic())):
                in_flight.release()

    def resume(self):
        self._gate.release()


def _fork_guard():
    return _fork_guards.setdefault(_current_process(), _ForkGuard())


if hasattr(os, 'register_at_fork'):
    os.register_at_fork(
        before=lambda: _fork_guard().pause(), after_in_parent=lambda: _fork_guard().resume(), after_in_child=_count_fork
    )


class RaftkvError(Exception):
    """`code` is from docs/reference/errors.md. NOT_COMMITTED also has the failed `operation` and its `reason`.

    A failed write has its `request_id`, and a failed transaction has all of its `operations`.

    These errors usually mean that the Store's arguments are wrong:

    - The reason WRONG_CLUSTER: the addresses lead to another cluster than the one in `cluster`.
    - NOT_DONE with "No node has ever responded": the cluster is down or, with the reason NOT_HTTP, `tls` is missing or
      the port is the memcached port.
    - MESSAGE_INVALID: the address is that of the admin port or another server, or a proxy has changed the path.
    - TLS_REFUSED: the CA, a certificate or a host name is wrong, or the port has no TLS.
    - ACCESS_REFUSED: the password is missing, wrong or ends in a newline, or the user lacks a permission.
    """

    request_id = operations = status = None

    def __init__(self, code, message, reason=None, operation=None):
        super().__init__(f'{code}: {message}')
        self.code, self.reason, self.operation = code, reason, operation

    def __reduce__(self):
        # multiprocessing pickles a worker's error, and by default would call __init__ with only one argument.
        return type(self), (self.code, str(self).removeprefix(f'{self.code}: ')), self.__dict__


class Store:
    """A client of one cluster. For example, with a Store named `store`:

        store.set('draft:1', 'a')
        store.set('draft:2', 'b')
        print(list(store.keys('draft:')))  # ['draft:1', 'draft:2']

        for key in store.keys('draft:'):  # an empty prefix would match every key
            store.delete(key)
        print(list(store.keys('draft:')))  # []

        store.sum('visits', 5)  # creates the counter, which Node.js shares through incr and get
        print(store.sum('visits', -2))  # 3
        store.delete('visits')

        from raftkv import RaftkvError

        def buy(name):
            # The order comes first, so that a repeated call finds it even if it took the last seat.
            add_order = {'op': 'add', 'key': f'order:{name}', 'value': 'paid'}
            try:
                store.commit([add_order, {'op': 'sumdown', 'key': 'seats', 'min': 0}])
            except RaftkvError as error:
                if error.reason == 'outOfBounds':
                    return 'sold out'
                if error.reason != 'notStored':
                    raise
            return 'sold'

        store.set('seats', '1')
        print(buy('ada'))  # sold
        print(buy('ada'))  # sold
        print(buy('grace'))  # sold out

        store.set('session:42', 'ada', ttl=3600)
        store.transact(
            ['session:42'], lambda name: [{'op': 'set', 'key': 'session:42', 'value': name.title(), 'keepTtl': True}]
        )
        print(store.get('session:42').value)  # Ada

        store.set('config:color', 'blue')
        for items in store.follow('config:'):
            if items['config:color'].value == 'green':
                break
            store.set('config:color', 'green')
        print(items['config:color'].value)  # green
    """

    def __init__(self, nodes, *, user=None, password='', tls=None, timeout=15, cluster=None):
        """`nodes` lists each node's 'host:httpPort' or URL, and `tls` is an ssl.SSLContext. `timeout` is in seconds.

        `password` can be a function, which is called for each request, and `tls` one that is called for each new
        connection. Both can then change without a restart. If such a function fails, the call retries as in an outage.

        A write that may have been applied is resent for at most nine minutes.
        With `cluster`, a name or id, it skips the nodes of other clusters.
        """
        if cluster == '':
            raise ValueError("cluster must be a cluster's name or id, or None.")
        nodes = [] if isinstance(nodes, str) else list(dict.fromkeys(_address(node, tls) for node in nodes))
        if not nodes:
            raise ValueError(NODES_HINT)
        self._nodes = nodes
        self._tls, self._timeout, self._cluster = tls, timeout, cluster
        self._pools = {}
        self._has_reached_node = self._has_warned_of_data = False
        self._user, self._password = user, password

    @classmethod
    def from_credentials(cls, directory, *, nodes=None, timeout=15):
        """Connects with a copy of `clients/USER` from the production setup. `nodes` replaces its HTTP addresses.

        It rereads the password and the certificates, so replacing them needs no restart.
        """
        directory = Path(directory).absolute()
        options = json.loads((directory / 'options.json').read_bytes())
        if nodes is None and 'httpNodes' not in options:
            remedy = 'Give the nodes an httpPort in cluster.json, run ./push.sh --restart, and copy it again.'
            raise RaftkvError('CONFIG_INVALID', f'{directory} has no HTTP addresses. {remedy}')

        def password():
            # Editors on Windows add a byte order mark, and PowerShell writes UTF-16.
            data = (directory / 'password').read_bytes()
            return data.decode('utf-16' if data[:2] in (b'\xff\xfe', b'\xfe\xff') else 'utf-8-sig').rstrip()

        def tls():
            context = ssl.create_default_context(cafile=directory / 'ca.crt')
            context.load_cert_chain(directory / 'client.pem')
            return context

        # An unreadable file fails here, and not in the first call.
        password(), tls()
        nodes = options['httpNodes'] if nodes is None else nodes
        user, cluster = options['user'], options.get('cluster')
        return cls(nodes, user=user, password=password, tls=tls, timeout=timeout, cluster=cluster)

    def get(self, key):
        """Returns an Item, or None."""
        response = _expect(self._send('GET', _path(key)), 200, 404)
        return Item(response.body.decode(), response.cas) if response.status == 200 else None

    def keys(self, prefix='', *, reverse=False):
        """Yields the keys under the prefix, in byte order, a page at a time. An empty prefix matches every key.

        With `reverse`, the order is descending.
        Deleting the keys in a loop is not atomic, so stop the writers first.
        """
        path = f'/items?prefix={quote(prefix, safe="")}&values=false' + ('&reverse=true' if reverse else '')
        while path:
            page = json.loads(_expect(self._send('GET', path), 200).body)
            yield from (_text(item, 'key') for item in page['items'])
            path = page['next']

    def set(self, key, value, **options):
        """Takes `request_id`, and `ttl` or `keepTtl`. Without `keepTtl`, it replaces the item's TTL."""
        commit_options = {'request_id': options.pop('request_id')} if 'request_id' in options else {}
        self.commit([{'op': 'set', 'key': key, 'value': value, **options}], **commit_options)

    def delete(self, key, *, request_id=None):
        """Deletes the item, if any."""
        self._write('DELETE', _path(key), (204, 404), request_id)

    def sum(self, key, by=1, *, request_id=None, **options):
        """Adds to a counter and returns the new number. A missing counter counts as 0, and a decrease stops at 0.

        `ttl` applies to a new counter. Without it, a decrease does not create the counter, but adding 0 does.
        Python has no -0, so to subtract 0 without creating the counter, commit a `sumdown` by 0.

        If a decrease would cross `min`, or an increase `max`, it changes nothing, and raises NOT_COMMITTED with the
        reason 'outOfBounds'. With either bound, the result is negative if the counter is in debt.
        """
        operation = {'op': 'sumdown' if by < 0 else 'sumup', 'key': key, 'by': str(abs(by)), **options}
        [total] = self.commit([operation], request_id=request_id)
        return int(total)

    def commit(self, operations, *, request_id=None):
        """Applies the operations atomically, and only once, however often they have to be resent.

        Returns a text for each operation, such as 'stored', or a counter's new number.
        """
        if not (operations := list(operations)):
            return []
        response = self._write('POST', '/transactions', (200,), request_id, operations)
        return list(map(_result, operations, json.loads(response.body)['results']))

    def _write(self, method, path, statuses, given_id, operations=None):
        request_id = str(uuid.uuid4() if given_id is None else given_id)
        response = self._send(method, _with_request_id(path, request_id), operations and _body(operations))
        if response.status in statuses:
            return response
        if given_id is not None and response.failure and response.failure.code == 'NOT_DONE':
            # An earlier call with this ID may have taken effect.
            response = response._replace(is_uncertain=True)
        error = _error(response, operations)
        error.request_id, error.operations = request_id, operations
        raise error

    def transact(self, keys, change):
        """Commits and returns the operations that change(*values) returns. Starts over if one of the keys changes.

        `change` can run several times, so it must have no side effects.
        The operations are those of docs/reference/http-api.md, "Transactions".
        After OUTCOME_UNKNOWN, retry with commit(error.operations, request_id=error.request_id).
        """
        deadline = time.monotonic() + self._timeout
        while True:
            items = [self.get(key) for key in keys]
            checks = [_check(key, item.cas if item else '0') for key, item in zip(keys, items)]
            operations = change(*[item and item.value for item in items])
            try:
                self.commit(checks + operations)
                return operations
            except RaftkvError as error:
                if error.operation not in checks or time.monotonic() >= deadline:
                    raise
            _pause()

    @contextmanager
    def lock(self, key, *, ttl, value='', wait=math.inf):
        """Holds and renews the lock in a `with` block. Raises TimeoutError if it is still taken after `wait` seconds.

        `wait=0` tries once. If no node is usable, it retries for the store's `timeout`, regardless of `wait`, and
        raises a RaftkvError. A request that a failed node still holds may take the lock later, for its TTL.
        If the release fails, the block keeps its outcome and the lock expires.

        A paused process can lose its lock without noticing. The yielded Lock's commit() then raises LOCK_LOST. For work
        outside raftkv, check its is_held(), and pass on its fencing `token`.
        Give each lock its own key, and take several locks in sorted key order to avoid a deadlock.
        """
        lock = self._acquire(key, ttl, value, time.monotonic() + wait)
        try:
            threading.Thread(target=lock._keep_renewing, daemon=True).start()
            yield lock
        finally:
            lock._release()

    def _acquire(self, key, ttl, label, deadline):
        random_id = str(uuid.uuid4())
        value = (f'10cc10cc{random_id[8:14]}8{random_id[15:]}' + (f' {label}' if label else '')).encode()
        started_at = responded_at = time.monotonic()
        has_checked_holder = False
        while True:
            # Any copy of the request may take the lock, so the TTL counts from the first.
            sent_at = time.monotonic()
            # With equal waits, every release could fall between two requests.
            seconds = max(0, min(LOCK_REQUEST_SECONDS * _random.uniform(0.75, 1), deadline - sent_at))
            wait = seconds if len(value) <= QUEUED_VALUE_BYTES_MAX else 0
            query = f'ttl={ttl}&waitMs={math.ceil(wait * 1000)}&waitedMs={int((sent_at - started_at) * 1000)}'
            path = _with_request_id(_path(key), str(uuid.uuid4()))
            response = self._send('PUT', f'{path}&{query}', value, {'If-None-Match': '*'}, wait)
            if response.failure and response.failure.code == 'NOT_DONE':
                # Unlike another write, this one can safely start over with a new ID, so its outcome does not matter.
                if time.monotonic() >= responded_at + self._timeout:
                    raise response.failure
                continue
            responded_at = time.monotonic()
            if _expect(response, 204, 412).status == 204:
                if (lock := Lock(self, key, response.cas, ttl, sent_at))._confirm():
                    return lock
                continue
            if seconds and not has_checked_holder:
                has_checked_holder = True
                self._warn_if_data(key)
            if responded_at >= deadline:
                raise TimeoutError(f'timed out waiting for the lock {key!r}')
            if responded_at < sent_at + seconds:
                time.sleep(min(LOCK_POLL_SECONDS, sent_at + seconds - responded_at))

    def _warn_if_data(self, key):
        """Warns once per Store rather than per key, because the mistake is usually made for many keys."""
        if self._has_warned_of_data or self._attempt(self._pool().node, 'HEAD', _path(key), None, {}, 0).ttl != '-1':
            return
        self._has_warned_of_data = True
        logging.getLogger('raftkv').warning(
            'waiting for the lock %r, whose item never expires and is probably data. '
            'Give the lock its own key, such as %r.', key, f'lock:{key}'
        )

    def follow(self, prefix):
        """Yields a dict of the Items under the prefix, and a new one after each change. Waits through outages.

        It never shows part of a transaction. When the stream ends or is idle for ten seconds, it switches nodes and
        reloads all items. For a large prefix, a port should resume with Last-Event-ID instead.

        Logs a warning to the logger `raftkv` after each `timeout` without a response. Raises a RaftkvError for a wrong
        port, cluster, certificate or password. Once it has yielded, it also waits for new credentials, with warnings.
        A withdrawn permission always raises.
        """
        previous = None
        while True:
            try:
                for items in self._snapshots(prefix):
                    if items != previous:
                        previous = dict(items)
                        yield dict(items)
            except RaftkvError as error:
                # 403 is a missing permission, for which new credentials are no remedy.
                if previous is not None and error.code in ('ACCESS_REFUSED', 'TLS_REFUSED') and error.status != 403:
                    time.sleep(REFUSED_RETRY_SECONDS)
                elif error.code != 'NOT_DONE' or error.reason == 'NOT_HTTP':
                    raise
                logging.getLogger('raftkv').warning('still trying to follow %r: %s', prefix, error)

    def _snapshots(self, prefix):
        """Streams from one node, until it fails or a forked child resumes the stream."""
        path = f'/items?prefix={quote(prefix, safe="")}'
        stream = _expect(self._send('GET', path, headers={'Accept': 'text/event-stream'}), 200).body
        with suppress(*NETWORK_ERRORS), closing(stream.connection), stream.response:
            yield from _parse_events(_read_lines(stream))
        self._fail_over(stream.node)

    def _post(self, path, operations):
        return self._send('POST', path, _body(operations))

    def _send(self, method, path, body=None, headers=None, wait=0):
        """Tries one node after another, so the request must be safe to resend."""
        started_at, uncertain_since = time.monotonic(), math.inf
        node, failures = self._pool().node, {}
        while True:
            sent_at = time.monotonic()
            response = self._attempt(node, method, path, body, headers or {}, wait)
            if response.is_uncertain and method != 'GET':
                uncertain_since = min(uncertain_since, sent_at)
            is_uncertain = uncertain_since < math.inf
            if not response.failure:
                return response._replace(is_uncertain=is_uncertain)
            if wait:
                # A copy that does not wait settles the request at once, so a failed node cannot take the lock later.
                path, wait, started_at = re.sub('waitMs=[0-9]+', 'waitMs=0', path), 0, time.monotonic()
            failures[node] = response.failure
            node = self._fail_over(node)
            # One node's outdated certificate or password file must not fail the call, even if another is down.
            refusals = [failure for failure in failures.values() if failure.code != 'NOT_DONE']
            if len(failures) == len(self._nodes) and len(refusals) > len(failures) / 2:
                return Response(failure=refusals[0], is_uncertain=is_uncertain)
            if time.monotonic() >= min(started_at + self._timeout, uncertain_since + RESEND_SECONDS_MAX):
                return Response(failure=self._outage(failures.values()), is_uncertain=is_uncertain)

    def _outage(self, failures):
        causes = '; '.join(str(failure).removeprefix('NOT_DONE: ') for failure in failures)
        hint = 'Run `raftkv status`.' if self._has_reached_node else f'No node has ever responded. {ADDRESS_HINT}'
        is_wrong_port = not self._has_reached_node and all(failure.reason == 'NOT_HTTP' for failure in failures)
        reported = [failure.reason for failure in failures if failure.reason not in (None, 'NOT_HTTP')]
        reason = 'NOT_HTTP' if is_wrong_port else next(iter(reported), None)
        if 'REQUEST_IDS_FULL' in reported:
            reason, hint = 'REQUEST_IDS_FULL', IDS_FULL_HINT
        return RaftkvError('NOT_DONE', f'no node completed the request ({causes}). {hint}', reason)

    def _attempt(self, node, method, path, body, headers, wait):
        """Sends the request once. The node may hold it for `wait` seconds."""
        connection = None
        try:
            headers = {**self._login(), **headers}
            with _fork_guard().request():
                connection = self._reuse_or_connect(node, method)
                connection.request(method, _with_cluster(path, self._cluster), body, headers)
                if not wait:
                    return self._receive(node, connection, method, path)
            # Waits outside OpenSSL, so that a fork can go ahead.
            _wait_until_readable(connection.sock, wait + NODE_TIMEOUT_SECONDS)
            with _fork_guard().request():
                return self._receive(node, connection, method, path)
        except BaseException as error:
            # Also after Ctrl-C, because a request that is left waiting would be given the lock.
            if connection:
                _disconnect(connection)
            if not isinstance(error, NETWORK_ERRORS):
                raise
            return Response(failure=_network_failure(node, error), is_uncertain=connection is not None)

    def _login(self):
        if not self._user:
            return {}
        login = f'{self._user}:{_load("password", self._password, str)}'
        return {'Authorization': f'Basic {base64.b64encode(login.encode()).decode()}'}

    def _receive(self, node, connection, method, path):
        sock = connection.sock
        response = connection.getresponse()
        status = response.status
        if status == 200 and response.headers.get_content_type() == 'text/event-stream':
            self._has_reached_node = True
            return Response(status, body=Stream(node, connection, sock, response))
        # A compressing proxy adds the W/.
        cas = response.getheader('ETag', '').removeprefix('W/').strip('"')
        result = Response(status, cas, response.read(), ttl=response.getheader('Raftkv-TTL'))
        if not response.will_close:
            self._pool().idle[node].append(connection)
        is_from_node = _is_from_item_api(method, path, result)
        self._has_reached_node |= is_from_node
        details = _json_object(result.body) if is_from_node and status >= 400 else {}
        # A proxy may have resent the write, and passes on only the last response. Nodes send neither header.
        is_proxied = not is_from_node or 'Via' in response.headers or 'Server' in response.headers
        if details.get('reason') == 'WRONG_CLUSTER':
            return Response(failure=_error(result), is_uncertain=is_proxied)
        if status in (500, 502, 503, 504):
            cause = f'{details["error"]}. {details["remedy"]}' if is_from_node else f'{status} {response.reason}'
            failure = RaftkvError('NOT_DONE', f'{node}: {cause}', details.get('reason'))
            return Response(failure=failure, is_uncertain=status != 503 or is_proxied)
        if not is_from_node:
            message = f"{node} sent {status} {result.body[:80]!r}, which is not from raftkv's HTTP API. {ADDRESS_HINT}"
            return Response(failure=RaftkvError('MESSAGE_INVALID', message), is_uncertain=not 300 <= status < 500)
        return Response(failure=_error(result)) if status in (401, 403) else result

    def _pool(self):
        """This process's current node and idle connections. On a shared one, it would read another's responses."""
        process = _current_process()
        if process not in self._pools:
            # Inherited connections are not even closed, because a daemon may have reused their descriptors.
            pool = SimpleNamespace(node=_random.choice(self._nodes), idle={node: [] for node in self._nodes})
            self._pools.setdefault(process, pool)
        return self._pools[process]

    def _reuse_or_connect(self, node, method):
        with suppress(IndexError):
            while True:
                connection = self._pool().idle[node].pop()
                if not _is_readable(connection.sock, 0):
                    return connection
                # The other end has closed it. Finding that out by sending a write would leave its outcome unknown.
                connection.close()
        if self._tls:
            context = _load('tls', self._tls, ssl.SSLContext)
            connection = http.client.HTTPSConnection(node, timeout=NODE_TIMEOUT_SECONDS, context=context)
        else:
            connection = http.client.HTTPConnection(node, timeout=NODE_TIMEOUT_SECONDS)
        if method != 'GET':
            _probe(connection)
        return connection

    def _fail_over(self, failed_node):
        self._pool().node = node = self._nodes[(self._nodes.index(failed_node) + 1) % len(self._nodes)]
        _pause()
        return node


class Lock:
    def __init__(self, store, key, cas, ttl, renewed_at):
        # The fencing token, which is larger than that of every earlier holder.
        self.token = int(cas)
        self._store, self._key, self._ttl = store, key, ttl
        self._fence = _check(key, cas)
        # When the last successful request was sent: the TTL may have started long before its response arrived.
        self._renewed_at = renewed_at
        self._ended = threading.Event()
        self._owner = _current_process()

    def _is_inherited(self):
        """A child must not set `_ended`, whose mutex the renewal thread may have held."""
        return self._owner != _current_process()

    def is_held(self):
        """False if the lock may have been lost: stop the protected work. Notices a deletion at the next renewal."""
        if self._is_inherited() or self._ended.is_set():
            return False
        return time.monotonic() < self._renewed_at + self._ttl * SAFE_TTL_FRACTION

    def commit(self, operations, **options):
        """Like Store.commit, but raises LOCK_LOST and changes nothing unless the lock is still held."""
        if self._is_inherited():
            raise RaftkvError('LOCK_LOST', f'the lock {self._key!r} belongs to the process that took it before a fork')
        try:
            return self._store.commit([self._fence, *operations], **options)[1:]
        except RaftkvError as error:
            if error.operation is not self._fence:
                raise
            self._ended.set()
            raise RaftkvError('LOCK_LOST', f'the lock {self._key!r} is no longer held. Take it again.') from error

    def _confirm(self):
        """Renews a new lock if the wait may have used up much of its TTL. Returns False if it is already lost."""
        if time.monotonic() < self._renewed_at + self._ttl / RENEWALS_PER_TTL:
            return True
        while not self._renew():
            if self._ended.is_set():
                return False
        return True

    def _renew(self):
        sent_at = time.monotonic()
        # Safe to resend without a request ID, so the lock survives even if the cluster cannot record more IDs.
        response = self._store._post('/transactions', [self._fence, dict(op='touch', key=self._key, ttl=self._ttl)])
        if _expect(response, 200, 409).status == 200:
            self._renewed_at = sent_at
        else:
            self._ended.set()
        return self.is_held()

    def _keep_renewing(self):
        interval = self._ttl / RENEWALS_PER_TTL
        while not self._ended.wait(max(RETRY_DELAY_SECONDS_MAX, self._renewed_at + interval - time.monotonic())):
            # Unlike a thread, a greenlet of gevent survives a fork.
            if self._is_inherited():
                return
            with suppress(RaftkvError):
                self._renew()

    def _release(self):
        if self._is_inherited():
            return
        self._ended.set()
        # A failed release must not replace the outcome of the work. The lock then expires.
        self._store._send('DELETE', _path(self._key), headers={'If-Match': f'"{self.token}"'})


def _load(name, option, expected_type):
    """A failure counts as a failed connection. Another exception would hide an unknown outcome, or end the renewals."""
    if not callable(option):
        return option
    try:
        value = option()
    except Exception as error:
        raise OSError(f'the {name} function failed: {error}') from error
    if not isinstance(value, expected_type):
        raise OSError(f'the {name} function returned {type(value).__name__}, not {expected_type.__name__}')
    return value


def _probe(connection):
    """Finds a wrong port or a rejected certificate before a write is sent, whose outcome would then be unknown.

    Also consumes the TLS session tickets, which _wait_until_readable would mistake for a response.
    """
    try:
        connection.request('OPTIONS', '/items')
        connection.getresponse().read()
    except BaseException:
        connection.close()
        raise


def _is_readable(sock, seconds):
    with selectors.DefaultSelector() as selector:
        selector.register(sock, selectors.EVENT_READ)
        return bool(selector.select(seconds))


def _wait_until_readable(sock, seconds):
    if not _is_readable(sock, seconds):
        raise socket.timeout('timed out')


def _disconnect(connection):
    """Discards unsent bytes, which TCP could otherwise deliver after the cluster has forgotten the request's ID."""
    if sock := connection.sock:
        with suppress(OSError):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        # Closing has no effect on a connection that a forked child has inherited.
        with suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)
            if hasattr(socket, 'TCP_USER_TIMEOUT'):
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1)
    connection.close()


def _read_lines(stream):
    owner = _current_process()
    stream.socket.settimeout(STREAM_IDLE_SECONDS_MAX)
    while owner == _current_process():
        line = stream.response.readline()
        if not line.endswith(b'\n'):
            return
        yield line.decode().rstrip()


def _parse_events(lines):
    """Yields the items at each `current` event. In between, they may show part of a transaction."""
    items = {}
    for line in lines:
        if line == 'event: reset':
            items = {}
        elif line == 'event: current':
            yield items
        elif line.startswith('data: {'):
            change = json.loads(line.removeprefix('data: '))
            if change['cas'] is None:
                items.pop(_text(change, 'key'), None)
            else:
                items[_text(change, 'key')] = Item(_text(change, 'value'), change['cas'])


def _text(change, name):
    if name in change:
        return change[name]
    return base64.b64decode(change[f'{name}Base64']).decode(errors='surrogateescape')


def _address(node, tls):
    address = node.removeprefix('https://' if tls else 'http://').rstrip('/') if isinstance(node, str) else ''
    if not address or '/' in address:
        raise ValueError(NODES_HINT)
    return address


def _path(key):
    return f'/items/{quote(key, safe="", errors="surrogateescape")}'


def _with_request_id(path, request_id):
    return f'{path}?requestId={quote(request_id, safe="")}'


def _with_cluster(path, cluster):
    # The `next` path of a listing already has it.
    if cluster is None or '&cluster=' in path:
        return path
    return f'{path}{"&" if "?" in path else "?"}cluster={quote(cluster, safe="")}'


def _body(operations):
    # A retry must have the same bytes. Escapes would make non-ASCII text up to three times as large.
    return json.dumps({'operations': [*map(_encodable, operations)]}, sort_keys=True, ensure_ascii=False).encode()


def _encodable(operation):
    """JSON has no infinity, and a node reads a large number exactly only from a string."""
    return {
        name: str(value) if name in ('by', 'min', 'max') and isinstance(value, int) and value >= 2**53 else value
        for name, value in operation.items()
        if (name, value) != ('max', math.inf)
    }


def _result(operation, text):
    """A node sends a debt in two's complement, as it is stored."""
    is_bounded = 'min' in operation or operation.get('max', math.inf) not in (math.inf, 'Infinity')
    return str(int(text) - 2**64) if is_bounded and int(text) >= 2**63 else text


def _check(key, cas):
    return {'op': 'check', 'key': key, 'cas': cas}


def _pause():
    time.sleep(_random.uniform(0, RETRY_DELAY_SECONDS_MAX))


def _expect(response, *statuses):
    if response.status not in statuses:
        raise _error(response)
    return response


def _json_object(body):
    with suppress(ValueError):
        if isinstance(content := json.loads(body), dict):
            return content
    return {}


def _is_from_item_api(method, path, response):
    """Another server's 404 must not look like a missing item, nor its 200 like a value or a commit."""
    if response.status >= 300:
        details = _json_object(response.body)
        # The admin port's errors have no code. A proxy that rewrites paths gets a node's 404 for an unknown route.
        is_unknown_route = details.get('reason') == 'UNKNOWN_ROUTE'
        return bool(details.get('code')) and {'error', 'remedy'} <= details.keys() and not is_unknown_route
    if 'values=false' in path:
        return {'items', 'next'} <= _json_object(response.body).keys()
    if method == 'POST':
        return {'cas', 'results'} <= _json_object(response.body).keys()
    return response.status == 204 if method == 'DELETE' else response.cas.isdigit()


def _error(response, operations=()):
    if not (error := response.failure):
        details = json.loads(response.body)
        failed = operations[details['operation'] - 1] if operations and details['code'] == 'NOT_COMMITTED' else None
        error = RaftkvError(details['code'], f'{details["error"]}. {details["remedy"]}', details.get('reason'), failed)
        error.status = response.status
    if not response.is_uncertain or response.status in FINAL_ERRORS:
        return error
    message = f'the write may have taken effect, or may still do so ({str(error).removeprefix("NOT_DONE: ")})'
    return RaftkvError('OUTCOME_UNKNOWN', message, error.reason)


def _network_failure(node, error):
    if isinstance(error, ssl.SSLError) and TLS_REFUSALS.search(str(error)):
        return RaftkvError('TLS_REFUSED', f'{node}: {error}. Check the CA and the certificates. {ADDRESS_HINT}')
    has_hung_up = isinstance(error, (http.client.HTTPException, ConnectionResetError, BrokenPipeError, ssl.SSLError))
    return RaftkvError('NOT_DONE', f'{node}: {error}', 'NOT_HTTP' if has_hung_up else None)
