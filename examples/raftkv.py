"""A raftkv client over HTTP, for Python 3.9 or later, using only the standard library.

Copy this file into your project, or port it. docs/guides/other-languages.md explains the protocol.
Keys and values are text. Threads and forked processes may share a Store.
"""

import base64
import http.client
import json
import math
import os
import random
import ssl
import threading
import time
import uuid
from collections import namedtuple
from contextlib import ExitStack, closing, contextmanager, suppress
from types import SimpleNamespace
from urllib.parse import quote

# Longer than an election, during which a healthy node holds requests.
NODE_TIMEOUT_SECONDS = 3
# A healthy node sends heartbeats more often than this.
STREAM_IDLE_SECONDS_MAX = 10
# Retries wait for a random time up to this, so that clients do not keep colliding.
RETRY_DELAY_SECONDS_MAX = 0.1
# A marker must outlive every copy of its request, including one that a stalled node still holds.
MARKER_TTL_SECONDS = 3600
# A holder stops trusting its lock early, because its clock may run slower than the cluster's.
SAFE_TTL_FRACTION = 0.9
# Leaves time for one renewal to fail.
RENEWALS_PER_TTL = 3
# Enough for a connection, a TLS handshake and a response. Without a limit, a stuck thread would block every fork.
FORK_WAIT_SECONDS_MAX = 10

NETWORK_ERRORS = (OSError, http.client.HTTPException)

Item = namedtuple('Item', 'value cas')
# If `was_resent`, an earlier copy of the request may have taken effect, or may still do so.
Response = namedtuple('Response', 'status cas body was_resent')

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
    """Makes a fork wait for other threads' requests. OpenSSL's and the resolver's mutexes would stay locked in the child."""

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
    """`code` is from docs/reference/errors.md. NOT_COMMITTED also has the failed `operation` and its `reason`."""

    def __init__(self, code, message, reason=None, operation=None):
        super().__init__(f'{code}: {message}')
        self.code, self.reason, self.operation = code, reason, operation

    def __reduce__(self):
        # multiprocessing pickles a worker's error, and by default would call __init__ with only one argument.
        return type(self), (self.code, str(self).removeprefix(f'{self.code}: ')), self.__dict__


class Store:
    def __init__(self, nodes, *, user=None, password='', tls=None, timeout=15, marker_prefix='marker:'):
        """`nodes` lists each node's 'host:httpPort', and `tls` is an ssl.SSLContext. `timeout` is in seconds."""
        if isinstance(nodes, str) or not nodes:
            raise ValueError("nodes must be a list such as ['10.0.0.1:15211']")
        self._nodes = list(nodes)
        self._tls, self._timeout, self._marker_prefix = tls, timeout, marker_prefix
        self._pools = {}
        login = base64.b64encode(f'{user}:{password}'.encode()).decode()
        self._headers = {'Authorization': f'Basic {login}'} if user else {}

    def get(self, key):
        """Returns an Item, or None."""
        response = _expect(self._send('GET', _path(key)), 200, 404)
        return Item(response.body.decode(), response.cas) if response.status == 200 else None

    def set(self, key, value, **options):
        """Takes `ttl` or `keepTtl`."""
        self.commit([{'op': 'set', 'key': key, 'value': value, **options}])

    def sum(self, key, by=1, **options):
        """Adds to a counter, which starts and stops at 0. Takes `ttl` for a new counter."""
        self.commit([{'op': 'sumup' if by >= 0 else 'sumdown', 'key': key, 'by': str(abs(by)), **options}])

    def commit(self, operations):
        """Applies the operations atomically, and only once, however often they have to be resent."""
        marker = f'{self._marker_prefix}{uuid.uuid4()}'
        operations = [*operations, {'op': 'add', 'key': marker, 'value': 'committed', 'ttl': MARKER_TTL_SECONDS}]
        response = self._post(operations)
        if response.status != 200 and not (response.was_resent and self._has_committed(marker)):
            raise _error(response.body, operations)

    def _has_committed(self, marker):
        """Takes the marker before reading it, so that no copy of the transaction can commit afterward."""
        try:
            _expect(self._add(marker, 'canceled', MARKER_TTL_SECONDS), 204, 412)
            return _expect(self._send('GET', _path(marker)), 200).body == b'committed'
        except RaftkvError as error:
            raise RaftkvError('OUTCOME_UNKNOWN', 'the write may have taken effect, or may still do so') from error

    def transact(self, keys, change):
        """Commits and returns the operations that change(*values) returns. Starts over if one of the keys changes."""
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
        """Holds and renews the lock during a `with` block. Raises TimeoutError if it is still taken after `wait` seconds."""
        lock = self._acquire(key, ttl, value, time.monotonic() + wait)
        try:
            threading.Thread(target=lock._keep_renewing, daemon=True).start()
            yield lock
        finally:
            lock._release()

    def _acquire(self, key, ttl, label, deadline):
        random_id = str(uuid.uuid4())
        value = f'10cc10cc{random_id[8:14]}8{random_id[15:]}' + (f' {label}' if label else '')
        with closing(self._lock_states(key, deadline)) as states:
            for item in states:
                lock = None
                if item is None:
                    sent_at = time.monotonic()
                    response = _expect(self._add(key, value, ttl), 204, 412)
                    if response.status == 204:
                        lock = Lock(self, key, response.cas, ttl, sent_at)
                elif item.value == value:
                    # An earlier request took the lock at an unknown time, and its response was lost.
                    lock = Lock(self, key, item.cas, ttl, -math.inf)
                if lock and (lock.is_held() or lock._renew()):
                    return lock

    def _lock_states(self, key, deadline):
        """Yields the lock's Item, or None if it is free, at least once."""
        while True:
            # Unlike a stream, a read raises RaftkvError during an outage, which must not look like contention.
            item = self.get(key)
            yield item
            if item is None:
                # Even after the deadline, read who has won: it may be our own request, whose response was lost.
                continue
            if time.monotonic() >= deadline:
                raise TimeoutError(f'timed out waiting for the lock {key!r}')
            # Polling would rarely find a busy lock free, because other waiters are notified at once.
            with closing(self._snapshots(key, deadline)) as snapshots:
                for items in snapshots:
                    yield items.get(key)

    def follow(self, prefix):
        """Yields a dict of the Items under the prefix, and a new one after each change. Waits through outages."""
        previous = None
        while True:
            for items in self._snapshots(prefix, math.inf):
                if items != previous:
                    previous = dict(items)
                    yield dict(items)

    def _snapshots(self, prefix, deadline):
        """Streams from one node, until it fails, the deadline passes, or a forked child resumes the stream."""
        headers = {**self._headers, 'Accept': 'text/event-stream'}
        node = self._pool().node
        try:
            with ExitStack() as stack:
                with _fork_guard().request():
                    connection = stack.enter_context(closing(self._connect(node)))
                    socket = connection.sock
                    connection.request('GET', f'/items?prefix={quote(prefix, safe="")}', headers=headers)
                    stream = stack.enter_context(connection.getresponse())
                if 400 <= stream.status < 500:
                    raise _error(stream.read())
                yield from _parse_events(_read_lines(stream, socket, deadline))
        except NETWORK_ERRORS as error:
            _raise_if_tls_refused(error)
        self._fail_over(node)

    def _add(self, key, value, ttl):
        return self._send('PUT', f'{_path(key)}?ttl={ttl}', value.encode(), {'If-None-Match': '*'})

    def _post(self, operations):
        return self._send('POST', '/transactions', json.dumps({'operations': operations}).encode())

    def _send(self, method, path, body=None, headers=None):
        """Tries one node after another, so the request must be safe to resend."""
        deadline = time.monotonic() + self._timeout
        was_resent = False
        while True:
            node, connection = self._pool().node, None
            try:
                with _fork_guard().request():
                    connection = self._reuse_or_connect(node)
                    connection.request(method, path, body, {**self._headers, **(headers or {})})
                    response = connection.getresponse()
                    content = response.read()
                self._pool().idle[node].append(connection)
                if response.status not in (502, 503, 504):
                    return Response(response.status, response.getheader('ETag', '').strip('"'), content, was_resent)
                failure = content.decode(errors='replace')
                was_resent |= response.status != 503
            except NETWORK_ERRORS as error:
                failure = error
                if connection:
                    connection.close()
                if not was_resent:
                    _raise_if_tls_refused(error)
                was_resent |= connection is not None
            self._fail_over(node)
            if time.monotonic() >= deadline:
                code = 'OUTCOME_UNKNOWN' if was_resent and method != 'GET' else 'NOT_DONE'
                raise RaftkvError(code, f'no node completed the request; {node} failed with: {failure}')

    def _pool(self):
        """This process's current node and idle connections. On a shared one, it would read another's responses."""
        process = _current_process()
        if process not in self._pools:
            # Inherited connections are not even closed, because a daemon may have reused their descriptors.
            pool = SimpleNamespace(node=_random.choice(self._nodes), idle={node: [] for node in self._nodes})
            self._pools.setdefault(process, pool)
        return self._pools[process]

    def _reuse_or_connect(self, node):
        with suppress(IndexError):
            return self._pool().idle[node].pop()
        return self._connect(node)

    def _connect(self, node):
        if self._tls:
            connection = http.client.HTTPSConnection(node, timeout=NODE_TIMEOUT_SECONDS, context=self._tls)
        else:
            connection = http.client.HTTPConnection(node, timeout=NODE_TIMEOUT_SECONDS)
        connection.connect()
        return connection

    def _fail_over(self, failed_node):
        self._pool().node = self._nodes[(self._nodes.index(failed_node) + 1) % len(self._nodes)]
        _pause()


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
        """A child has no renewal thread. It must not set `_ended`, whose mutex that thread may have held."""
        return self._owner != _current_process()

    def is_held(self):
        """False if the lock may have been lost. Stop the work that it protects."""
        if self._is_inherited() or self._ended.is_set():
            return False
        return time.monotonic() < self._renewed_at + self._ttl * SAFE_TTL_FRACTION

    def commit(self, operations):
        """Like Store.commit, but raises LOCK_LOST and changes nothing unless the lock is still held."""
        if self._is_inherited():
            raise RaftkvError('LOCK_LOST', f'the lock {self._key!r} belongs to the process that took it before the fork')
        try:
            self._store.commit([self._fence, *operations])
        except RaftkvError as error:
            if error.operation is not self._fence:
                raise
            self._ended.set()
            raise RaftkvError('LOCK_LOST', f'the lock {self._key!r} is no longer held. Take it again.') from error

    def _renew(self):
        sent_at = time.monotonic()
        response = self._store._post([self._fence, {'op': 'touch', 'key': self._key, 'ttl': self._ttl}])
        if _expect(response, 200, 409).status == 200:
            self._renewed_at = sent_at
        else:
            self._ended.set()
        return self.is_held()

    def _keep_renewing(self):
        interval = self._ttl / RENEWALS_PER_TTL
        while not self._ended.wait(max(RETRY_DELAY_SECONDS_MAX, self._renewed_at + interval - time.monotonic())):
            with suppress(RaftkvError):
                self._renew()

    def _release(self):
        if self._is_inherited():
            return
        self._ended.set()
        # A failed release must not replace the outcome of the work. The lock then expires.
        with suppress(RaftkvError):
            self._store._send('DELETE', _path(self._key), headers={'If-Match': f'"{self.token}"'})


def _read_lines(stream, socket, deadline):
    owner = _current_process()
    while owner == _current_process() and (seconds_left := deadline - time.monotonic()) > 0:
        socket.settimeout(min(seconds_left, STREAM_IDLE_SECONDS_MAX))
        line = stream.readline()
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
    return change[name] if name in change else base64.b64decode(change[f'{name}Base64']).decode(errors='surrogateescape')


def _path(key):
    return f'/items/{quote(key, safe="")}'


def _check(key, cas):
    return {'op': 'check', 'key': key, 'cas': cas}


def _pause():
    time.sleep(_random.uniform(0, RETRY_DELAY_SECONDS_MAX))


def _expect(response, *statuses):
    if response.status not in statuses:
        raise _error(response.body)
    return response


def _error(body, operations=()):
    try:
        details = json.loads(body)
    except ValueError:
        return RaftkvError('MESSAGE_INVALID', f'the response is not from a raftkv node: {body[:60]!r}')
    failed = operations[details['operation'] - 1] if operations and details['code'] == 'NOT_COMMITTED' else None
    return RaftkvError(details['code'], f'{details["error"]}. {details["remedy"]}', details.get('reason'), failed)


def _raise_if_tls_refused(error):
    if isinstance(error, ssl.SSLError) and 'CERTIFICATE' in str(error):
        raise RaftkvError('TLS_REFUSED', f'{error}. Check the CA and the client certificate.') from error
