/**
 * `npm run released:record` records what the current commit stores and answers, in a new folder of
 * `testdata` (docs/contributing/test-data.md). It forms the quickstart's swarm twice, fills it with
 * the objects of `recorded-swarms.ts`, and removes it again.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { globalAgent } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { JSON_FLAG } from '../../../cli/command.ts'
import { loadAll } from '../../../cli/command-list.ts'
import { HOST_OPTIONS } from '../../../cli/host-options.ts'
import { callApi } from '../../../deploy/quickstart/api.ts'
import {
  cutPower,
  findState,
  type Host,
  mustTsswarm,
  QUICKSTART,
  removeAll,
  type State,
  sleep,
  waitFor,
} from '../../../deploy/quickstart/cluster.ts'
import { kill } from '../../../deploy/quickstart/processes.ts'
import { defined } from '../../../lib/assert.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { messageOf } from '../../../lib/errors.ts'
import { ROOT } from '../../tools.ts'
import { FILES, FILL_PRODUCTION, FILL_SWARM } from './recorded-swarms.ts'
import { FOLDER, LISTS, listObjects, PRODUCTION, RECORDED_FOLDER } from './released.ts'

const PACKAGES = [
  'restic:restic',
  'rsync:rsync',
  'btrfs:btrfs-progs',
  'qemu-storage-daemon:qemu-system-common',
  'fusermount:fuse3',
  'xz:xz-utils',
]
/** The paths of the recorded replies, by the names of their files. */
const REPLIES = {
  ...LISTS,
  swarm: '/swarm',
  volumes: '/volumes',
  images: '/images/json',
  containers: '/containers/json?all=1',
  'volume-status': '/tsswarm/v1/volumes',
}
const SCRIPT_MS_MAX = 10 * MINUTE_MS
/** A swarm counts as idle if its tasks do not change for this time. */
const IDLE_MS = 5_000

async function main(): Promise<void> {
  const git = (...args: readonly string[]): string =>
    execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim()
  if (process.argv.length > 2) throw new Error(`unknown argument "${process.argv[2]}"`)
  if (QUICKSTART.folder !== RECORDED_FOLDER)
    throw new Error('run this as root on Linux, and without TSSWARM_QUICKSTART_DIR')
  if (existsSync(RECORDED_FOLDER))
    throw new Error(`${RECORDED_FOLDER} is in use: remove that swarm with ./quickstart down`)
  if (git('status', '--porcelain') !== '')
    throw new Error('the data is named after a commit, so commit or remove your changes first')
  const target = join(FOLDER, git('rev-parse', 'HEAD').slice(0, 7))
  execFileSync(join(ROOT, 'deploy', 'packages.sh'), PACKAGES, { stdio: 'inherit' })
  const out = mkdtempSync(join(tmpdir(), 'tsswarm-recording-'))
  try {
    await recordSwarm(formSwarm(FILL_SWARM, out), out)
    writeFileSync(join(out, 'expected', 'shop.yaml'), defined(FILES['shop.yaml'], 'it has a stack'))
    pack('backups', join(out, 'backups.tar.xz'))
    removeAll(QUICKSTART)
    await recordSwarm(formSwarm(FILL_PRODUCTION, out), join(out, PRODUCTION))
    rmSync(join(out, PRODUCTION, 'openapi.json'))
    pack('store', join(out, 'production-backups.tar.xz'))
    writeFileSync(join(out, 'cli.txt'), await formatCommands())
    mkdirSync(target)
    cpSync(out, target, { recursive: true })
  } finally {
    removeAll(QUICKSTART)
    rmSync(out, { recursive: true })
  }
  process.stdout.write(`recorded ${target}\ncheck it with: npm test -- released\n`)
}

async function recordSwarm(state: State, out: string): Promise<void> {
  const first = defined(state.hosts[0], 'the swarm has a host')
  const openapi = await get(first, '/tsswarm/v1/openapi.json')
  const replies = await waitFor('an idle swarm', SCRIPT_MS_MAX, async () => {
    const before = await get(first, LISTS.tasks)
    await sleep(IDLE_MS)
    const read = await readReplies(first)
    return isDeepStrictEqual(before, await get(first, LISTS.tasks)) ? read : undefined
  })
  cutAllPower(state)
  mkdirSync(join(out, 'expected'), { recursive: true })
  for (const [name, reply] of replies) writeJson(join(out, 'expected', `${name}.json`), reply)
  writeJson(join(out, 'openapi.json'), openapi)
  writeJson(join(out, 'hosts.json'), state)
  for (const { name } of state.hosts) pack(name, join(out, `${name}.tar.xz`))
}

/** Starts the quickstart's swarm, and runs the script against its first host. */
function formSwarm(script: string, out: string): State {
  execFileSync(join(ROOT, 'quickstart'), { stdio: 'inherit' })
  const state = defined(findState(QUICKSTART), 'the quickstart has formed a swarm')
  const cwd = join(RECORDED_FOLDER, 'files')
  mkdirSync(cwd)
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(cwd, name), text)
  const env = {
    PATH: `${join(ROOT, 'cli')}:${process.env['PATH']}`,
    HOME: cwd,
    OUT: out,
    TSSWARM_HOST: `unix://${state.hosts[0]?.socket}`,
  }
  writeFileSync(join(RECORDED_FOLDER, 'fill.sh'), script)
  execFileSync('sh', ['-ex', '../fill.sh'], { cwd, env, stdio: 'inherit', timeout: SCRIPT_MS_MAX })
  return state
}

async function readReplies(host: Host): Promise<ReadonlyMap<string, unknown>> {
  const replies = new Map<string, unknown>()
  replies.set('route-ls', JSON.parse(await mustTsswarm(host, 'route', 'ls', '--json')))
  for (const [name, path] of Object.entries(REPLIES)) replies.set(name, await get(host, path))
  const networks = listObjects(replies.get('networks'))
  const shared = networks.filter(({ Scope }) => Scope === 'swarm')
  return replies.set('all-networks', networks).set('networks', shared)
}

async function get({ socket }: Host, path: string): Promise<unknown> {
  const { status, body } = await callApi({ socket, path })
  if (status !== 200) throw new Error(`GET ${path} answered ${status}: ${JSON.stringify(body)}`)
  return body
}

/** Kills all daemons first, so that none of them stores the loss of another host. */
function cutAllPower(state: State): void {
  for (const { pid } of state.hosts) kill(pid)
  for (const host of state.hosts) cutPower(state, host)
  // The next swarm has sockets at the same paths, so no idle connection may be used again.
  globalAgent.destroy()
}

/** Packs a folder of the swarm, without containerd's data. */
function pack(name: string, archive: string): void {
  const options = ['--sparse', '--anchored', `--exclude=${name}/containerd`]
  execFileSync('tar', [...options, '-cJf', archive, '-C', RECORDED_FOLDER, name])
}

/** Returns one line for each command, and one for each spelling of each of its flags. */
async function formatCommands(): Promise<string> {
  const spell = (flags: string): readonly string[] => flags.match(/(?<=^|, )-[\w-]+/g) ?? []
  const commands = (await loadAll()).flatMap(({ entry, commands, isGroup }) =>
    commands.flatMap(({ name, flags }) => {
      const command = isGroup ? `${entry.name} ${name}` : name
      const spellings = [...flags, JSON_FLAG].flatMap((flag) => spell(flag.flags))
      return [entry.name, command, ...spellings.map((flag) => `${command} ${flag}`)]
    }),
  )
  const leading = ['-v, --version', ...HOST_OPTIONS.map(([flags]) => flags)].flatMap(spell)
  const lines = new Set([...leading, ...commands])
  return `${[...lines].sort().join('\n')}\n`
}

function writeJson(path: string, json: unknown): void {
  writeFileSync(path, `${JSON.stringify(json, undefined, 2)}\n`)
}

await main().catch((error: unknown) => {
  process.stderr.write(`released:record: ${messageOf(error)}\n`)
  process.exitCode = 1
})
