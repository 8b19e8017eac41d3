"""A client of ../request-ids.long.test.ts. clients.ts describes its arguments, input and output."""
import base64
import itertools
import json
import ssl
import sys
import time
import uuid
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import Request, urlopen

user, password, mode, *urls = sys.argv[1:]
nodes = itertools.cycle(urls)
login = {'Authorization': 'Basic ' + base64.b64encode(f'{user}:{password}'.encode()).decode()}
tls = ssl.create_default_context(cafile='certs/ca.crt')
tls.load_cert_chain('certs/client.crt', 'certs/client.key')


def write(method, path, body, headers):
    """Returns the first status below 500."""
    if mode == 'with-ids':
        path += f'?requestId={uuid.uuid4()}'
    while True:
        request = Request(next(nodes) + path, body.encode(), {**login, **headers}, method=method)
        try:
            with urlopen(request, timeout=3, context=tls) as response:
                response.read()
                return response.status
        except HTTPError as error:
            if error.code < 500:
                return error.code
        except (OSError, HTTPException):
            pass
        time.sleep(0.2)


increment = json.dumps({'operations': [{'op': 'sumup', 'key': f'count:{user}'}]})
for job in sys.stdin:
    counted = write('POST', '/transactions', increment, {})
    claimed = write('PUT', f'/items/{job.strip()}', user, {'If-None-Match': '*'})
    print(counted, claimed, flush=True)
