import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Describes the libraries in the bundles. They are not dependencies of the package, so npm cannot list them. */

/** Returns the `package.json` and directory of each package that one of `files` belongs to. */
export function bundledPackages(files) {
  const folders = files.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []);
  const packages = folders.map((folder) => ({ ...JSON.parse(readFileSync(join(folder, 'package.json'))), folder }));
  // npm may install one version of a package in several directories.
  const byPurl = new Map(packages.map((found) => [purlOf(found), found]));
  return [...byPurl.keys()].sort().map((purl) => byPurl.get(purl));
}

/** Each license requires its text to be distributed. */
export function licensesOf(packages) {
  const texts = packages.map(({ name, version, folder }) => {
    const license = readdirSync(folder).find((file) => /^licen[cs]e/i.test(file));
    if (license === undefined) throw new Error(`${folder} has no license file`);
    return `${name} ${version}\n\n${readFileSync(join(folder, license), 'utf8').trim()}\n`;
  });
  return texts.join(`\n${'-'.repeat(80)}\n\n`);
}

/** A CycloneDX software bill of materials. It has no timestamp or serial number, so that builds are reproducible. */
export function sbomOf(manifest, packages) {
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: componentOf(manifest, 'application') },
    components: packages.map((found) => componentOf(found, 'library')),
    dependencies: [{ ref: purlOf(manifest), dependsOn: packages.map(purlOf) }],
  };
}

function componentOf({ name, version, license }, type) {
  if (typeof license !== 'string') throw new Error(`${name} declares no SPDX license in its package.json`);
  const purl = purlOf({ name, version });
  const licenses = [license.includes(' ') ? { expression: license } : { license: { id: license } }];
  return { type, 'bom-ref': purl, name, version, purl, licenses };
}

const purlOf = ({ name, version }) => `pkg:npm/${name.replace('@', '%40')}@${version}`;
