/**
 * Tests backward compatibility with released versions. The current code must be able to read
 * everything in their state directories: keys, log, snapshots and objects. The API must return each
 * object as the released version did. Commands, flags and routes may be added, but never removed.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { silentLog } from '../../../lib/log.ts'
import { newApi } from '../../../manager/api/http/server/server.ts'
import { loadSnapshot } from '../../../manager/consensus/persist.ts'
import { Replica } from '../../../manager/replica.ts'
import { openWal } from '../../../manager/wal/wal.ts'
import { readDataKeys } from '../../../node/identity/data-keys.ts'
import { LOG_MARK, loadIdentity } from '../../../node/identity/identity.ts'
import { KeyVault } from '../../../node/identity/key-vault.ts'
import { NodeDisk } from '../../../node/io/disk.ts'
import { systemRandom } from '../../../node/io/random.ts'
import { decodeSnapshotPayload } from '../../../proto/gen/consensus.ts'
import { ApiClient } from '../../api-client.ts'
import { TestBackend, WALL_MS } from '../../backend.ts'
import { runCli } from '../../cli-world.ts'
import { FOLDER, listReleases, readJson, unpackHost } from './released.ts'

const TEXTS = ['description', 'summary', 'version']
const HOSTS = ['h1', 'h2', 'h3']
/**
 * The API listings that are identical on every host in a cluster. All other recorded data differs
 * from host to host.
 */
const LISTS = ['configs', 'networks', 'nodes', 'secrets', 'services', 'tasks']

const releases = listReleases()

test(`${releases.length === 0 ? `absent, looked for in ${FOLDER}` : 'are there'}`, () => {
  if (process.env['CI'] !== undefined || releases.length > 0) expect(releases).not.toEqual([])
})

describe.each(releases)('%s', (release) => {
  let folder = ''
  beforeAll(() => {
    folder = mkdtempSync(join(tmpdir(), `released-${basename(release)}-`))
  })
  afterAll(() => rmSync(folder, { recursive: true }))

  test.each(HOSTS)('every object on %s is unchanged', async (name) => {
    const { store, nodeId } = openState(unpackHost(release, name, folder))
    // The store does not record which manager is the leader. The test therefore finds the leader in
    // the node list that the released version's API returned, which is saved as a fixture.
    const leader = listObjects(readJson(release, 'expected/nodes.json')).find(
      ({ ManagerStatus: status }) => Reflect.get(Object(status), 'Leader') === true,
    )
    const managers = [...store.view().nodes.list()].map(({ id, member }) => ({
      ...{
        nodeId: id,
        addr: member?.addr ?? '',
        isLeader: id === leader?.['ID'],
        isReachable: true,
      },
    }))
    const backend = new TestBackend(store, { nodeId, managers })
    const api = newApi({ backend, log: silentLog, wallMs: () => WALL_MS })
    const ask = async (url: string): Promise<unknown> =>
      JSON.parse((await api.inject({ method: 'GET', url })).payload)

    for (const list of LISTS) {
      expect(byId(await ask(`/${list}`)), list).toMatchObject(byId(listExpected(release, list)))
    }
    expect(await ask('/swarm')).toMatchObject(Object(readJson(release, 'expected/swarm.json')))
  })

  test('every command and flag still exists', async () => {
    const lines = readFileSync(join(release, 'cli.txt'), 'utf8').trim().split('\n')
    const flags = Map.groupBy(lines, (line) => line.replace(/(^| )-.*/, ''))
    for (const [command, own] of flags) {
      const words = command === '' ? [] : command.split(' ')
      const { code, out } = await runCli('', [...words, '--help'])
      expect([command, code]).toEqual([command, 0])
      const known = new Set(out.match(/(?<=^ {2}(?:-\w, )?)--?[\w-]+/gm))
      const wanted = own
        .filter((line) => line !== command)
        .map((line) => line.split(' ').at(-1) ?? '')
      expect([command, wanted.filter((flag) => !known.has(flag))]).toEqual([command, []])
    }
  })

  test('every route still exists, with all its fields', async () => {
    const { body } = await new ApiClient().ask('GET /tsswarm/v1/openapi.json')

    expect([...listMissing(readJson(release, 'openapi.json'), body, '')]).toEqual([])
  })
})

/**
 * Yields the path of each value in `wanted` that is missing or different in `found`. Human-readable
 * text is not compared, and lists in `found` may have extra elements.
 */
function* listMissing(wanted: unknown, found: unknown, path: string): Generator<string> {
  if (Array.isArray(wanted)) {
    const list: readonly unknown[] = Array.isArray(found) ? found : []
    for (const [at, each] of wanted.entries())
      if (!list.some((other) => [...listMissing(each, other, '')].length === 0))
        yield `${path}/${at}`
  } else if (typeof wanted === 'object' && wanted !== null) {
    for (const [key, value] of Object.entries(wanted))
      if (!TEXTS.includes(key) || typeof value !== 'string')
        yield* listMissing(value, Reflect.get(Object(found), key), `${path}/${key}`)
  } else if (wanted !== found) yield path
}

/** Loads a state directory the way a manager does at startup. Returns the store and the node id. */
function openState(stateDirectory: string): {
  readonly store: Replica['store']
  readonly nodeId: string
} {
  const vault = new KeyVault(stateDirectory)
  const { claims, record } = defined(loadIdentity(vault), 'the host is a node of a swarm')
  using disk = new NodeDisk(stateDirectory)
  const opened = openWal(disk, 'raft', {
    ...{ keys: readDataKeys(vault.loadKey('raft.key')), random: systemRandom, mark: LOG_MARK },
    identity: { clusterId: claims.clusterId, raftId: record.raftId },
  })
  const replica = new Replica()
  const snapshot = loadSnapshot(opened)
  if (snapshot !== undefined)
    replica.install(snapshot.index, decodeSnapshotPayload(snapshot.data).store)
  for (const { index, term, type, data } of opened.entries)
    replica.apply({ index, term, data: type === 'normal' ? data : new Uint8Array() })
  return { store: replica.store, nodeId: claims.nodeId }
}

type Json = Readonly<Record<string, unknown>>

/**
 * Returns the objects that a released version's API listed, for comparison with the current API.
 * The `bridge` network's IPAM settings are omitted, because the release did not report that subnet.
 */
function listExpected(release: string, list: string): readonly Json[] {
  return listObjects(readJson(release, `expected/${list}.json`)).map(({ IPAM, ...rest }) =>
    IPAM === undefined || rest['Id'] === 'bridge' ? rest : { ...rest, IPAM },
  )
}

function listObjects(list: unknown): readonly Json[] {
  return Array.isArray(list) ? list.map((each) => ({ ...Object(each) })) : []
}

function byId(list: unknown): Json {
  return Object.fromEntries(
    listObjects(list).map((each) => [String(each['ID'] ?? each['Id']), each]),
  )
}
