import type { Logger } from '../../base/logger.ts';
import type { AccessSource } from '../../replica/context.ts';
import type { ReplicaAccess } from '../../replica/replica.ts';
import { ALL_RIGHTS, areSameRights, includesRight, type Rights, toRights } from '../../replica/rights.ts';
import { ANONYMOUS, type Credential, type Credentials, createCredentials } from './credentials.ts';
import { Grants, NO_PERMISSIONS, type Permissions } from './grants.ts';
import { ANONYMOUS_LOGIN, grantedRightsOf, narrowGrants } from './user-rights.ts';

export interface Login extends Credential {
  /** See `loginRightOf`. */
  readonly right: string;
}

/** The content of `authFile` and `permissionsFile`. */
export interface AccessFiles {
  readonly logins: readonly Login[];
  readonly permissions: Permissions | null;
}

const NO_GRANTS = new Grants(NO_PERMISSIONS, true);

/**
 * Limits a node's users to what both its files and a majority of the nodes allow (docs/internals/design/access.md). It
 * is the replica's `AccessSource`.
 */
export class ClusterAccess implements AccessSource {
  /** Null if the node has no `authFile`. */
  readonly credentials: Credentials | null;
  rights = ALL_RIGHTS;
  /** Null until the replica has started. */
  replica: ReplicaAccess | null = null;
  /** Whether the node has no `authFile`, although the majority does not let everyone write everything. */
  refusesData = false;
  /** The same for `flush_all`. */
  refusesFlush = false;
  /** The same for `"admin": "full"`. */
  refusesAdministration = false;
  /** For the node's status. Empty if its files match the majority's. */
  warning = '';
  readonly #nodeId: number;
  readonly #logger: Logger;
  readonly #listeners = new Set<() => void>();
  #files: AccessFiles | null;
  #agreed = ALL_RIGHTS;

  /** @param files null if the node has no `authFile` */
  constructor(nodeId: number, files: AccessFiles | null, logger: Logger) {
    this.#nodeId = nodeId;
    this.#logger = logger;
    this.#files = files;
    this.credentials = files && createCredentials([]);
    if (files !== null) this.reload(files);
  }

  reload(files: AccessFiles): void {
    this.#files = files;
    this.rights = rightsOf(files);
    this.replica?.setRights(this.rights);
    this.#enforce();
  }

  onAgreed(agreed: Rights): void {
    this.#agreed = agreed;
    this.#enforce();
  }

  /** Calls `listener` whenever a node without an `authFile` starts refusing. Returns a function that stops doing so. */
  onRefusing(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #enforce(): void {
    const files = this.#files;
    if (files === null) this.#limitEveryone();
    else this.#limitUsers(files);
    this.#updateWarning();
  }

  #limitUsers({ logins, permissions }: AccessFiles): void {
    const agreed = this.#agreed;
    const withdrawn = new Set<Credential>(logins.filter(({ right }) => !includesRight(agreed, right)));
    this.credentials?.replace(logins, permissions, {
      allowsLogin: (login) => !withdrawn.has(login),
      allowsAnonymous: includesRight(agreed, ANONYMOUS_LOGIN),
      narrowGrants: (name) => narrowGrants(name, this.rights, agreed),
    });
  }

  /** Such a node cannot tell its clients apart, and so serves either all keys or none. */
  #limitEveryone(): void {
    const mayEnter = includesRight(this.#agreed, ANONYMOUS_LOGIN);
    const grants = mayEnter ? narrowGrants(ANONYMOUS, ALL_RIGHTS, this.#agreed) : NO_GRANTS;
    this.refusesData = grants !== null && !grants.write.covers(Buffer.alloc(0), 0, 0);
    this.refusesFlush = grants !== null && !grants.flush;
    this.refusesAdministration = grants !== null && !grants.admin;
    if (this.refusesData || this.refusesAdministration) for (const listener of [...this.#listeners]) listener();
  }

  #updateWarning(): void {
    const previous = this.warning;
    this.warning = this.#describeDifference();
    if (this.warning === previous) return;
    if (this.warning === '')
      this.#logger.info({}, 'the logins and permissions no longer differ from those of the majority');
    else this.#logger.warn({ code: 'ACCESS_FILES_DIFFER' }, this.warning);
  }

  #describeDifference(): string {
    if (areSameRights(this.#agreed, ALL_RIGHTS) || areSameRights(this.#agreed, this.rights)) return '';
    const node = `node ${this.#nodeId}`;
    if (this.#files !== null)
      return `${node} has other logins or permissions than the majority, and honors only those that both have; copy the current authFile and permissionsFile to every node, as ./push.sh does`;
    const effect = this.refusesData ? ', so it serves no data' : '';
    return `${node} has no authFile, but the majority has one${effect}; give it the current cluster.json and its files, and restart it`;
  }
}

function rightsOf({ logins, permissions }: AccessFiles): Rights {
  const names = new Set(logins.map(({ user }) => Buffer.from(user, 'latin1').toString()));
  const hasAnonymous = permissions?.users.has(ANONYMOUS) === true;
  if (hasAnonymous) names.add(ANONYMOUS);
  return toRights([
    ...logins.map(({ right }) => right),
    ...(hasAnonymous ? [ANONYMOUS_LOGIN] : []),
    ...[...names].flatMap((name) => grantedRightsOf(name, permissions)),
  ]);
}
