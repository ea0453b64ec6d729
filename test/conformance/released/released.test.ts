/**
 * Tests backward compatibility with released versions. The current code must be able to read
 * everything in their state directories: keys, log, snapshots and objects. The API must return each
 * object as the released version did. The commands, flags and routes of the last release must still
 * exist, apart from the listed breaks.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { newSeededRandom } from '../../../lib/random.ts'
import { ControlLoops } from '../../../manager/control-loops.ts'
import { getCaller } from '../../../manager/model/access/access.ts'
import { isTrusting } from '../../../manager/model/access/trust.ts'
import { findPreview } from '../../../manager/model/stack-settings/previews.ts'
import { newExpiryReconciler } from '../../../manager/previews/expiry.ts'
import { Draft } from '../../../manager/store/draft.ts'
import { ApiClient, member } from '../../api-client.ts'
import { runCli } from '../../cli-world.ts'
import { LAST_RELEASE } from '../../released-tree.ts'
import { listBreaks } from './openapi-breaks.ts'
import {
  FOLDER,
  type Json,
  LISTS,
  listExpected,
  listObjects,
  listReleases,
  PRODUCTION,
  RECORDED_FOLDER,
  readJson,
} from './released.ts'
import { openHost, type ReleasedHost } from './released-host.ts'

const HOSTS = ['h1', 'h2', 'h3']
const HOUR_MS = 3_600_000
/** The files that each release was the first to record, from the oldest release on. */
const FILES_SINCE = {
  '1e3fb36': asLists('configs networks nodes secrets services tasks'),
  '8ae8887': asLists('all-networks containers roles stacks tokens'),
  '2745ba0': [...asLists('cert-ls notify-ls route-ls volume-status'), 'swarm.backup'],
  ef670a8: ['production-recovery.txt'],
  '5cd770a': ['production-timeline.json', `${PRODUCTION}/h1.tar.xz`],
}
const LAST = join(FOLDER, LAST_RELEASE)
/** The commands and flags of the last release that are gone. The changelog has the step for each. */
const COMMAND_BREAKS: readonly string[] = []
/** The same for the parts of its OpenAPI document. */
const API_BREAKS: readonly string[] = [
  '/paths//tsswarm/v1/production/get/responses/200/content/application/json/schema/properties/Safeguards/',
  // `migrations/api` still answers the released client.
  '/paths//tsswarm/v1/safeguards/',
  // It was absent unless a deployment had gone on without a point.
  '/paths//tsswarm/v1/protection/get/responses/200/content/application/json/schema/properties/Warnings/',
]

const releases = listReleases()

test('the repository has the data of every release', () => {
  expect(releases.map((release) => basename(release))).toEqual(
    expect.arrayContaining(Object.keys(FILES_SINCE)),
  )
})

// The other tests take a missing list or backup for one that the release could not make yet.
test.each(releases)('no file of %s is missing', (release) => {
  const at = Object.keys(FILES_SINCE).indexOf(basename(release))
  const files = Object.values(FILES_SINCE).slice(0, at === -1 ? undefined : at + 1)

  expect(files.flat().filter((name) => !existsSync(join(release, name)))).toEqual([])
})

test('every command and flag of the last release still exists', async () => {
  const lines = readFileSync(join(LAST, 'cli.txt'), 'utf8').trim().split('\n')
  const missing: string[] = []
  for (const [command, own] of Map.groupBy(lines, (line) => line.replace(/(^| )-.*/, ''))) {
    const words = command === '' ? [] : command.split(' ')
    const { code, out } = await runCli('', [...words, '--help'])
    if (code !== 0) {
      missing.push(command)
      continue
    }
    const known = new Set(out.match(/(?<=^ {2}(?:-\w, )?)--?[\w-]+/gm))
    for (const line of own.filter((each) => each !== command)) {
      const flag = line.split(' ').at(-1) ?? ''
      if (known.has(flag)) continue
      // The help leaves out some flags. The parser names the first flag that it does not know.
      const { err } = await runCli('', [...words, flag, 'x', '--no-such-flag'])
      if (!err.includes("unknown flag '--no-such-flag'")) missing.push(line)
    }
  }

  expect(missing).toEqual(COMMAND_BREAKS)
})

test('every route of the last release still exists, with its fields and no new demands', async () => {
  const { body } = await new ApiClient().ask('GET /tsswarm/v1/openapi.json')

  const breaks = listBreaks(readJson(LAST, 'openapi.json'), body).map(
    (path) => API_BREAKS.find((part) => path.startsWith(part)) ?? path,
  )
  expect([...new Set(breaks)]).toEqual(API_BREAKS)
})

/** Opens the hosts of a recorded swarm for the tests of the calling suite. */
function useHosts(release: string) {
  const hosts = new Map<string, ReleasedHost>()
  const hostOf = (name: string): ReleasedHost => defined(hosts.get(name), 'the host is open')
  const get = async (name: string, path: string): Promise<unknown> =>
    (await hostOf(name).client.askUnchecked(`GET ${path}`, undefined, {})).body
  let folder = ''
  /** Returns recorded data, with its paths changed to those of the unpacked hosts. */
  const moved = (json: unknown): object =>
    JSON.parse(JSON.stringify(json).replaceAll(RECORDED_FOLDER, folder))

  beforeAll(async () => {
    // Certificates and audit entries expire, so the clock is set to shortly after the recording.
    const createdMs = Date.parse(
      String(member(readJson(release, 'expected/swarm.json'), 'CreatedAt')),
    )
    vi.setSystemTime(createdMs + HOUR_MS)
    folder = mkdtempSync(join(tmpdir(), `released-${basename(release)}-`))
    for (const name of HOSTS) hosts.set(name, await openHost(release, name, folder))
  })
  afterAll(async () => {
    for (const host of hosts.values()) await host.close()
    vi.useRealTimers()
    rmSync(folder, { recursive: true })
  })
  return { hostOf, get, moved }
}

function testObjects(release: string, { get, moved }: ReturnType<typeof useHosts>): void {
  test.each(HOSTS)('every object on %s is unchanged', async (name) => {
    for (const [list, path] of Object.entries(LISTS)) {
      const expected = listExpected(release, list).map(withoutBridgeSubnet).map(withoutStamps)
      const migrated = list === 'notify-ls' ? expected.map(withoutDefaultLogs) : expected
      expect(byId(await get(name, path)), list).toMatchObject(byId(migrated))
    }
    expect(byId(member(await get(name, '/tsswarm/v1/routes'), 'Routes'))).toMatchObject(
      byId(listExpected(release, 'route-ls')),
    )
    expect(await get(name, '/swarm')).toMatchObject(
      moved(withoutStamps(Object(readJson(release, 'expected/swarm.json')))),
    )
  })
}

describe.each(releases)('%s', (release) => {
  const commit = basename(release)
  const hosts = useHosts(release)
  const { hostOf, get, moved } = hosts

  // This test is the first one, because the requests of the others add audit entries.
  if (commit !== '1e3fb36')
    test.each(HOSTS)('the audit log of %s has all its entries', async (name) => {
      const { client, stateDirectory } = hostOf(name)
      const file = readFileSync(join(stateDirectory, 'audit/audit/00000001.log'), 'utf8')
      const written = file.match(/\{"Time":.*\n/g)

      const { text } = await client.ask('GET /tsswarm/v1/audit?local=1')

      expect(written).not.toBeNull()
      expect(text).toBe(written?.join(''))
    })

  testObjects(release, hosts)

  test.each(HOSTS)('the agent of %s knows its running tasks', (name) => {
    const { agentState, client } = hostOf(name)
    const running = listExpected(release, 'tasks')
      .filter(({ NodeID }) => NodeID === client.backend.node.nodeId)
      .filter((task) => member(task, 'Status.State') === 'running')

    expect(running).not.toEqual([])
    expect(agentState.tasks.map(({ task }) => task?.id)).toEqual(
      expect.arrayContaining(running.map(({ ID }) => ID)),
    )
  })

  test('the volumes are unchanged', async () => {
    const volumesOf = (json: unknown): Json => byId(member(json, 'Volumes'))

    expect(volumesOf(await get('h1', '/volumes'))).toMatchObject(
      volumesOf(moved(readJson(release, 'expected/volumes.json'))),
    )
  })

  if (commit === '1e3fb36') return

  if (commit !== '8ae8887')
    test('the volumes keep their homes, settings, standbys, copies and history', async () => {
      const homed = listExpected(release, 'volume-status').filter(({ Home }) => Home !== undefined)

      expect(Object.keys(byId(homed))).toEqual(expect.arrayContaining(['shop_notes', 'shop_rows']))
      expect(byId(await get('h1', '/tsswarm/v1/volumes'))).toMatchObject(byId(toLasting(homed)))
    })

  test.each([
    ['h1', 'data', 'file', 'kept\n'],
    // Later releases have this volume on btrfs, which only root can mount.
    ...(commit === '8ae8887' ? [['h1', 'shop_notes', 'a', 'first-note\n']] : []),
    ['h2', 'shop_rows', 'a', 'first-row\n'],
  ])('on %s, the volume %s has its file', async (name, volume, file, text) => {
    const data = String(member(await get(name, `/volumes/${volume}`), 'Mountpoint'))

    expect(readFileSync(join(data, file), 'utf8')).toBe(text)
  })

  test('the standalone containers are unchanged', async () => {
    // `Status` holds an age, and the runtime reports the id of the image.
    const expected = listExpected(release, 'containers')
      .filter(({ Labels }) => !Object.hasOwn(Object(Labels), 'com.docker.swarm.task.id'))
      .map(({ Status, ImageID, ...rest }) => rest)
    // One release left a container's own name out of this list, unlike Docker.
    for (const container of expected) {
      const names = member(container, 'NetworkSettings.Networks.mine.DNSNames')
      if (commit === '8ae8887' && Array.isArray(names)) names.unshift('solo')
    }

    expect(expected).toHaveLength(2)
    expect(byId(await get('h1', '/containers/json?all=1'))).toMatchObject(moved(byId(expected)))
  })

  test('the local networks are unchanged', async () => {
    const expected = listExpected(release, 'all-networks').map(withoutBridgeSubnet)

    expect(byId(await get('h1', '/networks'))).toMatchObject(byId(expected))
  })

  test('the tokens keep their rights', () => {
    const view = hostOf('h2').client.backend.store.view()
    const roles = byId(listExpected(release, 'roles'))

    for (const { ID, Role, Stacks, Grants } of listExpected(release, 'tokens')) {
      const caller = getCaller(view, { tokenId: String(ID), narrowedTo: '' }, Date.now())
      expect(caller).toMatchObject({ isAdmin: false, stacks: Stacks, grants: Grants })
      expect([...caller.allowed]).toEqual(member(roles, `${Role}.Permissions`))
      expect(view.tokens.get(String(ID))?.secretHash).toHaveLength(32)
    }
  })

  if (!['8ae8887', '2745ba0'].includes(commit)) {
    test.each(HOSTS)('%s knows that the mirror is in sync and takes over', async (name) => {
      const ledger = byId(await get(name, '/tsswarm/v1/volumes'))['ledger']
      const recorded = byId(listExpected(release, 'volume-status'))['ledger']

      expect(member(ledger, 'Standbys.0.Mirror.State')).toBe('in-sync')
      // That release does not sync its volumes, so it has no bound for unsynced writes.
      expect(member(ledger, 'Outlook')).toEqual({
        ...Object(member(recorded, 'Outlook')),
        AtRisk: 'unsynced writes',
        IfHomeDies: String(member(recorded, 'Outlook.IfHomeDies')).replace(
          'no synced write',
          'unsynced writes (until you upgrade h1)',
        ),
      })
    })

    test('the stored variable keeps its value', async () => {
      const { body } = await hostOf('h2').client.ask('POST /tsswarm/v1/stacks/shop/env/values')

      expect(body).toMatchObject({
        Revision: 1,
        Variables: [{ File: '.env', Name: 'GREETING', Value: 'grüß dich' }],
      })
    })

    test('the token for a CI identity trusts the same jobs, and no others', () => {
      const { ID } = defined(
        listExpected(release, 'tokens').find(({ Name }) => Name === 'pipeline'),
        'the token was recorded',
      )
      const token = hostOf('h2').client.backend.store.view().tokens.get(String(ID))
      const rule = defined(token?.trust, 'the token has a rule')
      const job = { iss: 'https://127.0.0.1:9', aud: 'shop', sub: 'shop' }

      expect(isTrusting(rule, job)).toBe(true)
      expect(isTrusting(rule, { ...job, sub: 'other' })).toBe(false)
    })

    test('the preview stays until its time, and then goes without harm to other stacks', () => {
      const view = hostOf('h2').client.backend.store.view()
      const { untilMs } = defined(findPreview(view, 'shop-pr-1'), 'the stack is a preview')
      const listServicesAt = (now: number): readonly string[] => {
        const draft = new Draft(view)
        const loops = new ControlLoops([{ name: 'expiry', reconcile: newExpiryReconciler() }])
        // The first round ends the preview, and the second one removes its services.
        for (let round = 0; round < 2; round++) {
          loops.wake('expiry')
          const run = loops.runNext({
            view: draft.view,
            now,
            wallMs: now,
            random: newSeededRandom(1),
          })
          draft.apply(run?.outcome.changes ?? [])
        }
        return [...draft.view.services.list()].map(({ spec }) => spec?.annotations?.name ?? '')
      }
      const before = listServicesAt(untilMs - 1)

      expect(before).toContain('shop-pr-1_web')
      expect(listServicesAt(untilMs)).toEqual(before.filter((name) => name !== 'shop-pr-1_web'))
    })
  }

  // This test is the last one, because it changes the store.
  test('the stack rolls back to its first revision, with the earlier secret', async () => {
    const read = async (service: string, field: string): Promise<unknown> =>
      member(await get('h3', `/services/${service}`), `Spec.TaskTemplate.ContainerSpec.${field}`)
    const { client } = hostOf('h3')
    const readSecret = async (): Promise<string> => {
      const id = String(await read('shop_db', 'Secrets.0.SecretID'))
      return new TextDecoder().decode(client.backend.store.view().secrets.get(id)?.spec?.data)
    }
    expect(await readSecret()).toBe('two\n')

    const { body } = await client.ask('POST /tsswarm/v1/stacks/shop/rollback?revision=1')

    expect(body).toMatchObject({ Revision: 3 })
    expect(await read('shop_web', 'Env')).toEqual(['VERSION=1'])
    expect(await readSecret()).toBe('one\n')
  })
})

describe('the swarm of the last release with production settings', () => {
  const release = join(LAST, PRODUCTION)
  const hosts = useHosts(release)
  const { hostOf, get } = hosts

  testObjects(release, hosts)

  test('the volumes keep their homes, settings, mirrors and checkpoints', async () => {
    const recorded = listExpected(release, 'volume-status')

    expect(Object.keys(byId(recorded))).toEqual(['safe-pr-1_rows', 'safe_rows'])
    expect(byId(await get('h1', '/tsswarm/v1/volumes'))).toMatchObject(byId(toLasting(recorded)))
  })

  test.each(HOSTS)('the timeline on %s has the deployments and the checkpoint', async (name) => {
    // Backups are listed from their repository, which `released-backup.test.ts` opens.
    const recorded = listObjects(readJson(LAST, 'production-timeline.json')).filter(
      ({ Kind }) => Kind !== 'backup',
    )

    const timeline = await get(name, '/tsswarm/v1/stacks/safe/timeline')

    expect(recorded.map(({ Kind }) => Kind)).toContain('checkpoint')
    expect(member(timeline, 'Entries')).toEqual(expect.arrayContaining(recorded))
  })

  test('the preview keeps its copy of the data, and its expiry', () => {
    const view = hostOf('h2').client.backend.store.view()
    const [copy] = view.volumes.by('name', 'safe-pr-1_rows')

    expect(findPreview(view, 'safe-pr-1')?.untilMs).toBeGreaterThan(view.timeMs)
    expect(copy?.previewCopy).toMatchObject({ source: 'safe', isReleased: true })
  })
})

/** Leaves out the values that depend on the clock, or changed with each copy after the recording. */
function toLasting(volumes: readonly Json[]): unknown {
  const passing = [
    ...['Version', 'TakenAt', 'Age', 'Loss', 'LossText', 'Until', 'Problems', 'Nodes'],
    ...['AtRisk', 'IfHomeDies', 'GoingBack', 'Checkpoints'],
  ]
  return JSON.parse(
    JSON.stringify(volumes, (key, value) => (passing.includes(key) ? undefined : value)),
  )
}

/**
 * Leaves out the `bridge` network's subnet. It depends on the host's routes, and the first release
 * did not report it.
 */
function withoutBridgeSubnet({ IPAM, ...rest }: Json): Json {
  return IPAM === undefined || rest['Id'] === 'bridge' ? rest : { ...rest, IPAM }
}

/** A migration ends the log lines that a destination got by default. */
function withoutDefaultLogs(destination: Json): Json {
  return destination['Type'] === 'ntfy' ? destination : { ...destination, Logs: false }
}

/** Leaves out when an object was last written, because a migration may have written it. */
function withoutStamps({ UpdatedAt, Version, ...rest }: Json): Json {
  return rest
}

function asLists(names: string): readonly string[] {
  return names.split(' ').map((name) => `expected/${name}.json`)
}

function byId(list: unknown): Json {
  return Object.fromEntries(
    listObjects(list).map((each) => [String(each['ID'] ?? each['Id'] ?? each['Name']), each]),
  )
}
