/** The replies to `help`, for people who type into telnet. They fit a terminal of 80 columns and 24 lines. */

const encodeHelp = (text: string) => Buffer.from(`${text}\nEND\n`.replaceAll('\n', '\r\n'), 'latin1');

export const HELP = encodeHelp(`raftkv speaks the memcached protocol. Commands are lowercase.
  set <key> <flags> <ttl> <bytes>        store the value on the next line
  add <key> <flags> <ttl> <bytes>        like set, if the key does not exist
  add ... <bytes> wait=<ms>              like add, but wait in line for a lock
  cas <key> <flags> <ttl> <bytes> <cas>  like set, if unchanged since gets
  get <key>...                           read values
  gets <key>...                          like get; the last number is <cas>
  delete <key>                           remove a key
  incr <key> <amount>                    add to a number (decr subtracts)
  touch <key> <ttl>                      change when a key expires
  stats                                  show this node's statistics
  quit                                   close the connection
<flags> is a number that is stored with the value, usually 0. <ttl> is in
seconds, and 0 never expires. <bytes> is the exact length of the value.
Example:
  set greeting 0 0 5
  hello
  get greeting
For all commands, see docs/reference/memcached-protocol.md.`);

/** Replaces `HELP` until the client has logged in, when the `set` in its example would be a failed login. */
export const LOGIN_HELP = encodeHelp(`Log in first, and then type help again. To log in, set any key to your user
name, a space and your password. The last number is the length of that line.
Example:
  set login 0 0 10
  ada secret`);
