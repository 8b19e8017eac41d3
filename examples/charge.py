"""Charges an account once, within its balance. The Node.js library's `charge` and charge.sh use the same keys.

Copy this file beside raftkv.py. docs/guides/counters.md explains the recipe.
"""

from decimal import Decimal
from hashlib import sha256
from uuid import UUID

from raftkv import RaftkvError


def charge(store, account, amount, *, id, ttl, prefix=''):
    """Takes `amount` from the counter `account`, once for each `id` within `ttl` seconds.

    Returns the balance, or None if it is too low. Raises a RaftkvError with the reason ID_REUSED if the `id` was used
    for another amount. After any other error, call it again with the same `id`.
    A repeated `id` is free, so never let a customer choose it.
    `prefix` is the `keyPrefix` of the Node.js clients.
    """
    # An empty or missing id would make every later charge look like a repetition.
    if isinstance(id, bool) or not isinstance(id, (str, int, UUID)) or id == '':
        raise ValueError(f'id must be a non-empty str, an int or a UUID, not {id!r}')
    marker = f'{prefix}charged:' + sha256(f'{account} {id}'.encode()).hexdigest()[:32]
    add_marker = {'op': 'add', 'key': marker, 'value': str(int(amount)), 'ttl': ttl}
    subtract = {'op': 'sumdown', 'key': prefix + account, 'by': amount, 'min': 0}
    paid = None
    # Repeats only if the marker of an earlier charge expires before it is read.
    while paid is None:
        try:
            return int(store.commit([add_marker, subtract])[1])
        except RaftkvError as error:
            if error.reason == 'outOfBounds':
                return None
            if error.reason != 'notStored':
                raise
        paid = store.get(marker)
    if Decimal(paid.value) != Decimal(amount):
        raise RaftkvError('REQUEST_REFUSED', f'the id {id!r} was used for the amount {paid.value}', 'ID_REUSED')
    # Subtracting 0 creates nothing, and returns a debt as a negative number.
    return int(store.commit([{**subtract, 'by': 0}])[0])
