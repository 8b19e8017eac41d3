import { FOLLOWS, META_NOOP } from '../../memcached/replies.ts';
import { Command } from '../../requests/commands.ts';
import type { ListingRequest, Request } from '../../requests/request.ts';
import { NOTHING } from '../../requests/request.ts';
import type { Follower } from '../followers/follower.ts';
import type { Followers } from '../followers/followers.ts';
import type { ConnectionHost } from './connection-host.ts';

/** The part of a connection that is only there once its client has asked to follow items. */
export class Following<Connection> {
  /** Null until all earlier requests are answered, and the leader has said what the first copy must have. */
  follower: Follower | null = null;
  readonly #followers: Followers;
  readonly #wake: () => void;

  constructor({ followers, serveSoon }: ConnectionHost<Connection>, connection: Connection) {
    this.#followers = followers;
    this.#wake = () => serveSoon(connection);
  }

  /** After `Follower.finish`: the client has everything up to then. */
  get isOver(): boolean {
    return this.follower === null || this.follower.isOver;
  }

  /** The client may still ask how far its copy is. Returns the reply to anything else, of which HTTP has none. */
  take(parser: Request): Buffer | null {
    if (parser.command !== Command.reply || parser.reply !== META_NOOP)
      return parser.noreply || parser.http !== null ? NOTHING : FOLLOWS;
    parser.command = Command.current;
    return null;
  }

  begin(asked: ListingRequest): void {
    this.follower = this.#followers.add(asked, this.#wake);
  }

  oweEnd(): void {
    if (this.follower !== null) this.follower.owesEnd = true;
  }
}
