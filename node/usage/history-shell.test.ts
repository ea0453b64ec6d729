/**
 * Tests that the usage history lasts: its file with its size, damage and a full disk, and the
 * exchange between managers.
 */
import * as fs from 'node:fs'
import { statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test, vi } from 'vitest'
import { UsageHistory } from '../../api/usage-history.ts'
import { HISTORY_MS } from '../../api/usage-series.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { silentLog } from '../../lib/log.ts'
import { Store } from '../../manager/store/store.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyNodeUsage } from '../../proto/gen/container-streams.ts'
import { emptyRevision } from '../../proto/gen/objects.ts'
import { emptyMember } from '../../proto/gen/types.ts'
import type { UsageRequest } from '../../proto/gen/usage-history.ts'
import { node, service, storeWith } from '../../test/build.ts'
import { readCpuMs } from '../../test/cpu-time.ts'
import { HistoryFile } from './history-file.ts'
import { HistoryShell } from './history-shell.ts'

vi.mock('node:fs/promises', async () => {
  const { promises } = await import('node:fs')
  return { ...promises, statfs: vi.fn(promises.statfs) }
})

const START_MS = 20_000 * DAY_MS
const root = fs.mkdtempSync(join(tmpdir(), 'tsswarm-usage-'))
afterAll(() => fs.rmSync(root, { recursive: true }))

const idsOf = (count: number, prefix = 's') =>
  Array.from({ length: count }, (_, number) => `${prefix}${number}`.padEnd(25, 'x'))
const IDS = idsOf(40)

/** Each service has just been deployed. */
function newView(ids: readonly string[], createdMs: number, index = 1): View {
  const changes = [
    `image registry.example.com/shop/web:${index} -> registry.example.com/shop/web:2`,
  ]
  const history = [{ ...emptyRevision, number: index, createdMs, changes }]
  const services = ids.map((id) => service({ id, history, spec: { annotations: { name: id } } }))
  return storeWith({ nodes: [node({ id: 'n1' })], services, index }).view()
}

class Manager {
  readonly history = new UsageHistory()
  readonly warnings: string[] = []
  readonly asked: UsageRequest[] = []
  readonly peers = new Map<string, Manager>()
  readonly time = { monotonicMs: 0, wallMs: START_MS }
  readonly file: HistoryFile
  readonly shell: HistoryShell
  view = newView(IDS, START_MS)

  constructor(folder: string = fs.mkdtempSync(join(root, 'm')), keys: readonly number[] = [1]) {
    const all = new Map(keys.map((id) => [id, new Uint8Array(32).fill(id)]))
    this.file = new HistoryFile(folder, () => ({ currentId: keys.at(-1) ?? 0, keys: all }))
    this.shell = new HistoryShell({
      history: this.history,
      file: this.file,
      nodeId: 'self',
      view: () => this.view,
      now: () => ({ ...this.time }),
      listMembers: () =>
        ['self', ...this.peers.keys()].map((nodeId) => ({ ...emptyMember, nodeId })),
      readPeer: ({ nodeId }, request) => {
        this.asked.push(request)
        return (this.peers.get(nodeId) ?? this).shell.serve(request)
      },
      log: { ...silentLog, warn: ({ error }) => this.warnings.push(String(error)) },
    })
  }

  get folder(): string {
    return join(this.file.path, '..')
  }

  /** Runs rounds until the file is loaded and the other managers have been asked. */
  async start(): Promise<this> {
    const timer = setInterval(() => this.pass(0), 1)
    await this.shell.untilFilled()
    clearInterval(timer)
    return this
  }

  pass(ms: number): void {
    this.time.monotonicMs += ms
    this.time.wallMs += ms
    this.shell.round({ ...this.time })
  }

  measure(): this {
    const services = [...this.view.services.list()].map(({ id }) => ({
      serviceId: id,
      millicores: 1_000,
      memoryBytes: 1e8,
    }))
    this.history.report('n1', { ...emptyNodeUsage, services }, this.time.monotonicMs)
    this.history.sample(this.view, { ...this.time, followedIds: ['n1'], routes: [] })
    this.history.mark(this.view, this.time.wallMs)
    return this
  }

  countPoints(spanMs = HISTORY_MS, ids = IDS): number {
    return ids
      .flatMap((id) => this.history.read({ kind: 'service', id }, spanMs, this.time.wallMs))
      .filter(({ means }) => means?.[0] === 1).length
  }
}

async function newSaved(): Promise<Manager> {
  const manager = (await new Manager().start()).measure()
  await manager.shell.close()
  return manager
}

test('30 days of 500 services, each deployed daily, fit into 10 MB and are saved in short steps', async () => {
  const ids = idsOf(500)
  const manager = new Manager()
  const { time } = manager
  const endMs = START_MS + HISTORY_MS - 1
  for (let nextMs = START_MS; nextMs <= endMs;) {
    Object.assign(time, { monotonicMs: nextMs, wallMs: nextMs })
    const day = (nextMs - START_MS) / DAY_MS
    // A hundred previews come and go each day, and the last day has none.
    const previews = idsOf(day < 29 ? 100 : 0, `p${day}-`)
    if (Number.isInteger(day)) manager.view = newView([...ids, ...previews], nextMs, day + 1)
    manager.measure()
    const leftMs = endMs - nextMs
    nextMs += leftMs < HOUR_MS ? 10_000 : leftMs < DAY_MS ? 4 * MINUTE_MS : 2 * HOUR_MS
  }
  const stepsMs: number[] = []
  function* listTimedPages() {
    let lastMs = readCpuMs()
    for (const page of manager.history.listPages(0)) {
      yield page
      stepsMs.push(readCpuMs() - lastMs)
      lastMs = readCpuMs()
    }
  }

  await manager.file.save(listTimedPages())
  const restarted = new Manager(manager.folder)
  restarted.view = new Store().view()
  Object.assign(restarted.time, time)
  restarted.pass(0)
  await restarted.shell.close()

  expect(fs.statSync(manager.file.path).size).toBeLessThan(10e6)
  expect(Math.max(...stepsMs)).toBeLessThan(100)
  for (const spanMs of [HOUR_MS, DAY_MS, HISTORY_MS])
    expect(restarted.countPoints(spanMs, ids)).toBe(500 * 360)
  expect(restarted.history.listMarks({ kind: 'service', id: ids[499] ?? '' })).toHaveLength(30)
})

test('the history is saved each minute, so a power cut does not take it', async () => {
  const manager = (await new Manager().start()).measure()

  manager.pass(MINUTE_MS)

  await expect.poll(() => fs.existsSync(manager.file.path)).toBe(true)
  const restarted = await new Manager(manager.folder).start()
  expect([restarted.countPoints(), restarted.warnings]).toEqual([IDS.length, []])
})

test('the file is encrypted, and is read after a new key was added', async () => {
  const { folder, file } = await newSaved()
  expect(fs.readFileSync(file.path).includes('registry.example.com')).toBe(false)
  expect(fs.statSync(file.path).mode & 0o777).toBe(0o600)

  await (await new Manager(folder, [1, 2]).start()).shell.close()

  expect((await new Manager(folder, [2]).start()).countPoints()).toBe(IDS.length)
  expect((await new Manager(folder, [1]).start()).countPoints()).toBe(0)
})

test.each<[string, (bytes: Buffer) => Uint8Array, number]>([
  ['is empty', () => Buffer.alloc(0), 0],
  ['has only zeros', (bytes) => bytes.fill(0), 0],
  ['is some other file', () => Buffer.alloc(9_999, 'text'), 0],
  ['has a wrong byte', (bytes) => bytes.fill((bytes[99] ?? 0) ^ 1, 99, 100), 25],
  ['is cut off', (bytes) => bytes.subarray(0, -1), 31],
])('a file that %s costs only its damaged pages, and is replaced', async (_, damage, left) => {
  const { folder, file } = await newSaved()
  fs.writeFileSync(file.path, damage(fs.readFileSync(file.path)))

  const manager = await new Manager(folder).start()
  await manager.shell.close()

  expect(manager.countPoints()).toBe(left)
  expect(manager.warnings).toEqual(['the file is damaged, or is from another node'])
  expect((await new Manager(folder).start()).warnings).toEqual([])
})

test('a disk that is almost full keeps the old file and its last space', async () => {
  const { folder, file } = await newSaved()
  const before = fs.readFileSync(file.path)
  const manager = await new Manager(folder).start()
  vi.mocked(statfs).mockResolvedValueOnce({ ...fs.statfsSync(folder), bavail: 1 })

  await manager.shell.close()

  expect(manager.warnings).toEqual(['the disk is almost full'])
  expect(fs.readdirSync(folder)).toEqual(['history'])
  expect(fs.readFileSync(file.path)).toEqual(before)
})

test('a manager that stops before it has begun leaves its file alone', async () => {
  const { folder } = await newSaved()

  await new Manager(folder).shell.close()

  expect((await new Manager(folder).start()).countPoints()).toBe(IDS.length)
})

test('a new manager gets everything from the others, and later only what is new', async () => {
  const [old, late, fresh] = [(await new Manager().start()).measure(), new Manager(), new Manager()]
  for (const each of [old, late, fresh]) each.time.wallMs += DAY_MS
  fresh.view = new Store().view()
  fresh.peers.set('old', old).set('late', late)

  await fresh.start()
  expect(fresh.countPoints()).toBe(IDS.length)
  expect(fresh.history.listMarks({ kind: 'service', id: IDS[0] ?? '' })).toHaveLength(1)

  await late.start()
  for (const each of [old, late, fresh]) each.pass(MINUTE_MS)
  const [fromOld, fromLate] = fresh.asked.slice(2).map(({ sinceWallMs }) => sinceWallMs)
  expect([fromOld, fromLate]).toEqual([START_MS + DAY_MS - MINUTE_MS, 0])
  await Promise.all([old, late, fresh].map(({ shell }) => shell.close()))
})

test('managers whose clocks differ exchange nothing, and everything after a correction', async () => {
  const [right, wrong] = [(await new Manager().start()).measure(), new Manager()]
  wrong.peers.set('right', right)
  wrong.time.wallMs += HOUR_MS
  await wrong.start()
  expect(wrong.countPoints()).toBe(0)

  wrong.time.wallMs -= HOUR_MS
  wrong.pass(1_000)

  await expect.poll(() => wrong.countPoints()).toBe(IDS.length)
  await wrong.shell.close()
})
