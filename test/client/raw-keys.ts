import { connectServer } from '../../src/cli/admin/text-connection.ts';

/** Stores keys that the library cannot write, as an import would. Each value is the index of its key. */
export async function storeRawKeys(port: number, keys: readonly (string | Buffer)[]): Promise<void> {
  const server = await connectServer({ address: { host: '127.0.0.1', port }, tls: null, login: null });
  const writes = keys.map((key, i) => `ms ${Buffer.from(key).toString('base64')} ${`${i}`.length} b\r\n${i}\r\n`);
  await server.send(`${writes.join('')}mn\r\n`, (line) => line === 'MN').finally(() => server.close());
}
