"""Charges an account once, within its balance. `charge` in recipes.js and charge.sh use the same keys.

Copy this file beside raftkv.py. docs/guides/counters.md explains the recipe.
"""

from hashlib import sha256

from raftkv import RaftkvError


def charge(store, account, amount, *, id, ttl, prefix=''):
    """Takes `amount` from the counter `account`, once for each `id` within `ttl` seconds.

    Returns the balance, or None if it is too low. After any error, call it again with the same `id`.
    A repeated `id` is free, so never let a customer choose it.
    `prefix` is the `keyPrefix` of the Node.js clients.
    """
    # An empty or missing id would make every later charge look like a repetition.
    if not isinstance(id, (str, int)) or id == '':
        raise ValueError('id must name the request')
    marker = f'{prefix}charged:' + sha256(f'{account} {id}'.encode()).hexdigest()[:32]
    add_marker = {'op': 'add', 'key': marker, 'value': str(amount), 'ttl': ttl}
    try:
        _, balance = store.commit([add_marker, {'op': 'sumdown', 'key': prefix + account, 'by': amount, 'min': 0}])
        return int(balance)
    except RaftkvError as error:
        if error.reason == 'outOfBounds':
            return None
        if error.reason != 'notStored':
            raise
    # The marker exists. Subtracting 0 creates nothing, and returns a debt as a negative number.
    return int(store.commit([{'op': 'sumdown', 'key': prefix + account, 'by': 0, 'min': 0}])[0])
