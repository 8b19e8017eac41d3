"""Contends for a lock and a counter until standard input closes. See other-languages.long.test.ts."""

import sys
import threading
import time

from connection import store

stopping = threading.Event()


def record(line):
    with open('journal', 'a') as journal:
        journal.write(f'python {line}\n')


def hold():
    with store.lock('lock:shared', ttl=60) as held:
        record(f'enter {held.token}')
        turns = str(int(store.get('turns:a').value) + 1)
        held.commit([{'op': 'set', 'key': key, 'value': turns} for key in ('turns:a', 'turns:b')])
        record(f'exit {held.token}')


def count():
    store.sum('count')
    record('count')
    time.sleep(0.005)


def follow():
    for items in store.follow('turns:'):
        record(f'saw {items["turns:a"].value} {items["turns:b"].value}')


def repeat(step):
    while not stopping.is_set():
        step()


threading.Thread(target=follow, daemon=True).start()
for step in (hold, count):
    threading.Thread(target=repeat, args=[step]).start()
sys.stdin.read()
stopping.set()
