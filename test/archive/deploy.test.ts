import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { chooseMetricsPort } from '../../src/cli/commands/archive/directory.ts';
import { ARCHIVE_METRICS } from '../../src/cli/commands/archive/metrics.ts';
import { UNIT_ARCHIVE } from '../../src/cli/production/operator-directory.ts';
import { loadConfig, readEnvironment } from '../../src/config/load.ts';

/** The archiver's files in `deploy` agree with the settings, the metrics and the guide. */
const root = resolve(import.meta.dirname, '../..');
const readText = (path: string) => readFileSync(join(root, path), 'utf8');
const RULES = 'deploy/prometheus/raftkv-archive.rules.yml';
const GUIDE = 'docs/guides/backup-and-restore.md';
const REFERENCE = 'docs/reference/archive-and-undo.md';

function archiveSettings(environment: Record<string, string>) {
  const { config, usageWarnings } = loadConfig({ file: join(root, 'deploy/docker/cluster.json'), environment });
  expect(usageWarnings).toEqual([]);
  return config.archive;
}

const IN_CONTAINER = { dir: resolve('/var/lib/raftkv/archive'), metricsPort: 16_211, metricsListenHost: '0.0.0.0' };

describe('the archiver is configured by', () => {
  it('the systemd unit, which has defaults and overrides no setting', () => {
    const unit = readText('deploy/systemd/raftkv-archiver.service');
    const variables = Object.fromEntries(Array.from(unit.matchAll(/^Environment=(\w+)=(.*)$/gm), ([, k, v]) => [k, v]));
    expect(readEnvironment(variables).settings).toEqual([]);
    const dir = `/var/lib/${/^StateDirectory=(.*)$/m.exec(unit)?.[1]}`;
    const portWith = (environment: Record<string, string>) =>
      chooseMetricsPort(
        loadConfig({ file: join(root, 'deploy/docker/cluster.json'), environment }).config,
        environment,
      );
    expect({ dir, metricsPort: portWith({ STATE_DIRECTORY: dir }) }).toEqual(UNIT_ARCHIVE);
    expect(portWith({ STATE_DIRECTORY: dir, RAFTKV_ARCHIVE_METRICS_PORT: '9100' })).toBe(9100);
    expect(portWith({ STATE_DIRECTORY: '/var/lib/another-unit' })).toBeUndefined();
  });

  it('the Compose file', () => {
    const { environment } = parse(readText('deploy/docker/compose.archive.yaml')).services.archiver;
    expect(archiveSettings(environment)).toMatchObject(IN_CONTAINER);
  });

  it('the StatefulSet, whose pod may reach the admin ports but gets no client traffic', () => {
    const manifests = (path: string) => parseAllDocuments(readText(`deploy/kubernetes/${path}`)).map((d) => d.toJS());
    const [policy, , statefulSet] = manifests('archiver/archiver.yaml');
    const [clientService] = manifests('base/raftkv.yaml');
    const { metadata, spec } = statefulSet.spec.template;
    const variables = spec.containers[0].env.map(({ name, value }: Record<string, string>) => [name, value]);
    expect(archiveSettings(Object.fromEntries(variables))).toMatchObject(IN_CONTAINER);
    expect(policy.spec.podSelector.matchLabels).toEqual(clientService.spec.selector);
    expect(policy.spec.ingress[0].from).toEqual([{ podSelector: { matchLabels: metadata.labels } }]);
    expect(metadata.labels).not.toEqual(clientService.spec.selector);
  });
});

describe("the archiver's alert rules", () => {
  const namesIn = (path: string, pattern: RegExp) => [...new Set(readText(path).match(pattern))];

  it('use only metrics that exist, and the manual lists all metrics and alerts', () => {
    expect(Object.keys(ARCHIVE_METRICS)).toEqual(expect.arrayContaining(namesIn(RULES, /raftkv_\w+/g)));
    expect(namesIn(REFERENCE, /raftkv_archive_\w+/g).sort()).toEqual(Object.keys(ARCHIVE_METRICS).sort());
    expect(namesIn(GUIDE, /RaftkvArchive\w+/g)).toEqual(namesIn(RULES, /RaftkvArchive\w+/g));
  });

  const hasPromtool = spawnSync('promtool', ['--version']).status === 0;
  if (!hasPromtool) console.warn('skipped: no promtool on this machine');
  it.skipIf(!hasPromtool)('fire when they should', { tags: 'long' }, () => {
    const file = join(root, RULES.replace('.yml', '.test.yml'));
    expect(spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' })).toMatchObject({ status: 0 });
  });
});
