/**
 * Creates an edited copy of the source tree, which acts as the next version in upgrade tests. The
 * copy adds:
 * - the next cluster version
 * - a field in the node description
 * - a config field that is not written until all managers are upgraded
 *
 * Each edit replaces a string, which must occur exactly once in its file.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'

const ROOT = join(import.meta.dirname, '..', '..')
const PARTS = [
  'lib',
  'proto',
  'rules',
  'migrations',
  'manager',
  'engine',
  'agent',
  'api',
  'node',
  'cli',
  'ui',
  'package.json',
]

type Edit = { readonly path: string; readonly from: string; readonly to: string }

const EDITS: readonly Edit[] = [
  {
    path: 'manager/model/cluster-version.ts',
    from: `export const CLUSTER_VERSION = ${CLUSTER_VERSION}\n`,
    to: `export const CLUSTER_VERSION = ${CLUSTER_VERSION + 1}\n`,
  },
  // The newer version has an extra field in the node description. Upgraded agents send the field
  // right away, so older managers must preserve it as an unknown field.
  {
    path: 'proto/objects.proto',
    from: 'message NodeDescription {\n',
    to: 'message NodeDescription {\n  string motd = 900;\n',
  },
  {
    path: 'node/runtime.ts',
    from: '    version: readReportedVersion(),\n',
    to: "    version: readReportedVersion(),\n    motd: 'newer',\n",
  },
  {
    path: 'api/shape/objects.ts',
    from: '      Hostname: description?.hostname,\n',
    to: '      Hostname: description?.hostname,\n      Motd: description?.motd,\n',
  },
  // Add a field to Swarm config objects, to test a feature that is enabled only after all managers
  // are upgraded.
  {
    path: 'proto/objects.proto',
    from: 'message Config {\n',
    to: 'message Config {\n  string note = 900;\n',
  },
  {
    path: 'manager/requests/secrets.ts',
    from: 'const object: Config = { ...emptyConfig, id: newId(random), spec }\n',
    to:
      'const [cluster] = view.clusters.list()\n' +
      `  const note = (cluster?.clusterVersion ?? 1) > ${CLUSTER_VERSION} ? 'newer' : ''\n` +
      '  const object: Config = { ...emptyConfig, id: newId(random), spec, note }\n',
  },
  {
    path: 'api/shape/objects.ts',
    from: 'return { ...headOf(config), Spec:',
    to: 'return { ...headOf(config), Note: config.note, Spec:',
  },
]

/**
 * Copies the source tree to `folder` and edits the copy, so that it behaves like a newer version of
 * tsswarm. Returns the launcher of the copy.
 */
export function makeNewerTree(folder: string, edits: readonly Edit[] = EDITS): string {
  mkdirSync(folder)
  for (const part of PARTS) cpSync(join(ROOT, part), join(folder, part), { recursive: true })
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
  for (const { path, from, to } of edits) {
    const file = join(folder, path)
    const text = readFileSync(file, 'utf8')
    if (text.split(from).length !== 2) throw new Error(`${path} does not hold once: ${from}`)
    writeFileSync(
      file,
      text.replace(from, () => to),
    )
  }
  execFileSync(process.execPath, ['proto/generate.ts'], { cwd: folder })
  return join(folder, 'cli', 'tsswarm')
}
