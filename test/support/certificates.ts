import { nodeUri } from '../../src/base/node-names.ts';
import type { TlsIdentity } from '../../src/base/tls.ts';
import {
  type CertificateRequest,
  createCa,
  issueKeyPair as issueCertificate,
  type Validity,
} from '../../src/cli/certificates/certificate-authority.ts';

/** Generates certificates for tests, both valid and invalid in various ways. */

const DAY_MS = 24 * 3600 * 1000;
const HOST = '127.0.0.1';

interface TestRequest extends CertificateRequest {
  /** Set if the validity period differs from that of the CA's other certificates. */
  readonly validity?: Validity;
}

export interface TestAuthority {
  node(id: number, clusterName?: string): Promise<TlsIdentity>;
  client(): Promise<TlsIdentity>;
  issue(request: TestRequest): Promise<TlsIdentity>;
}

export async function newAuthority(name = 'test CA'): Promise<TestAuthority> {
  const now = Date.now();
  const validity = { notBefore: new Date(now - DAY_MS), notAfter: new Date(now + DAY_MS) };
  const authority = await createCa(name, validity);
  const issue = async (request: TestRequest): Promise<TlsIdentity> => {
    const { cert, key } = await issueCertificate(authority, request, request.validity ?? validity);
    return { ca: Buffer.from(authority.cert), cert: Buffer.from(cert), key: Buffer.from(key) };
  };
  return {
    issue,
    node: (id, clusterName = 'test') =>
      issue({ commonName: `node ${id}`, uris: [nodeUri(clusterName, id)], hosts: [HOST, 'localhost'] }),
    client: () => issue({ commonName: 'client' }),
  };
}

export const EXPIRED = { notBefore: new Date(Date.now() - 3 * DAY_MS), notAfter: new Date(Date.now() - DAY_MS) };
