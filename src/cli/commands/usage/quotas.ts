import { readStats, type TextConnection } from '../../admin/text-connection.ts';

export interface QuotaUsage {
  readonly prefix: string;
  readonly bytes: number;
  readonly bytesMax: number;
  readonly enforce: boolean;
}

/**
 * Returns the quotas that cover any key under `scope` and that the user may see, fullest first.
 * @param scope a latin1 string
 */
export async function readQuotaUsage(server: TextConnection, scope: string): Promise<QuotaUsage[]> {
  const stats = await readStats(server, 'stats quotas');
  const names = [...stats.keys()].flatMap((name) => /^(.*):limit_maxbytes$/.exec(name)?.[1] ?? []);
  const quotas = names.map((name) => ({
    prefix: decodeURIComponent(name),
    bytes: Number(stats.get(`${name}:bytes`)),
    bytesMax: Number(stats.get(`${name}:limit_maxbytes`)),
    enforce: stats.get(`${name}:enforced`) === 'yes',
  }));
  const overlapsScope = (prefix: string) => prefix.startsWith(scope) || scope.startsWith(prefix);
  return quotas
    .filter(({ prefix }) => overlapsScope(Buffer.from(prefix).toString('latin1')))
    .sort((a, b) => usedFraction(b) - usedFraction(a));
}

function usedFraction({ bytes, bytesMax }: QuotaUsage): number {
  return bytesMax === 0 ? 1 : bytes / bytesMax;
}
