import { Option } from 'commander';
import type { CertsOptions } from '../commands/certs.ts';
import type { Command } from '../terminal/command.ts';
import {
  CERTIFICATE_DAYS_DEFAULT,
  integerParser,
  listParser,
  parseHostPattern,
  withConfigOption,
} from '../terminal/options.ts';

export function addCertsCommand(program: Command): void {
  withConfigOption(program.command('certs'))
    .summary('create and renew TLS certificates')
    .description(
      'Creates a certificate authority (CA) and certificates for each configured node, for operators and for clients.',
    )
    .option('-o, --out <directory>', 'output directory; existing files are not overwritten', 'certs')
    .option('--missing', 'issue only missing certificates, signed by the existing CA, for added nodes', false)
    .addOption(new Option('--renew', 'replace all certificates, signed by the existing CA').conflicts('missing'))
    .addOption(
      new Option('--new-authority', 'create a new CA and add it to ca.crt alongside the old one').conflicts([
        'missing',
        'renew',
      ]),
    )
    .addOption(
      new Option('--drop-old-authority', 'remove the old CA from ca.crt').conflicts([
        'missing',
        'renew',
        'newAuthority',
      ]),
    )
    .addOption(
      new Option(
        '--extra-hosts <names>',
        "other names by which clients reach the nodes, comma-separated; {id} stands for the node's id",
      )
        .argParser(listParser(parseHostPattern))
        .conflicts(['missing', 'newAuthority', 'dropOldAuthority']),
    )
    .option('--days <number>', 'validity in days', integerParser(1, 9_999), CERTIFICATE_DAYS_DEFAULT)
    .rejectIfUnused(['--days'], 'with --drop-old-authority', ({ dropOldAuthority }) => dropOldAuthority)
    .examples(`
  $ raftkv certs
  $ raftkv certs --config examples/secure.json --out examples/certs
  $ raftkv certs --missing                         after adding a node to cluster.json
  $ raftkv certs --renew                           before the certificates expire
  $ raftkv certs --renew --extra-hosts 'kv.example.org,kv-{id}.example.org'

Extra hosts are saved in extra-hosts.txt in the output directory, and apply to later certificates too.
New names are added to the saved ones. To remove a name, take it out of that file and renew the certificates.
The output shows what to add to the configuration. To use your own certificates, see docs/guides/security.md.`)
    .action(async ({ out, ...options }: CertsOptions & { readonly out: string }, command: Command) => {
      const { certsCommand } = await import('../commands/certs.ts');
      await certsCommand(command.getOptionValueSource('out') === 'default' ? options : { ...options, out });
    });
}
