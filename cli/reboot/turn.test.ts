/** Tests that a host is rebooted only if the swarm can still spare it after its drain. */
import { expect, test } from 'vitest'
import { type JsonObject, textAt } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import type { Login } from '../machine/login.ts'
import { Progress } from '../machine/progress.ts'
import { Managers } from '../upgrade/managers.ts'
import { withMark } from './marks.ts'
import { Turn } from './turn.ts'

const MARK = { startedMs: 1_000, bootId: 'first', availability: '' }

const VOLUMES = [
  { Home: { NodeID: 'a' }, Users: [{ Service: 'shop_db', RunsAtHome: true }] },
  { Home: { NodeID: 'b' }, Users: [{ Service: 'blog_db', RunsAtHome: true }] },
]
const said: string[] = []

function newNode(ID: string): JsonObject {
  const Spec = { Availability: 'active' }
  return { ID, Spec, Description: { Hostname: ID }, Status: { State: 'ready' } }
}

/**
 * Gives `a` its turn, while `b` changes. The manager is silent for `silenceMs` after the drain has
 * begun. Returns the error, and the availability of `a`.
 */
async function takeTurn(
  change: JsonObject,
  skipped: readonly string[] = [],
  silenceMs = 0,
): Promise<readonly string[]> {
  let own = newNode('a')
  let nowMs = MARK.startedMs
  const run = async (what: string, _script: string, input = ''): Promise<string> => {
    if (what === 'reading the boot ID') return MARK.bootId
    if (what === 'the reboot') throw new Error('it reboots')
    if (textAt(own, 'Spec', 'Availability') === 'drain' && nowMs < MARK.startedMs + silenceMs)
      throw new Error('the daemon does not answer')
    if (what.startsWith('POST')) own = { ...own, Spec: JSON.parse(JSON.parse(input).body) }
    const reply = {
      'GET /tsswarm/v1/volumes': VOLUMES,
      'GET /nodes/a': own,
      'GET /nodes': [own, { ...newNode('b'), ...change }],
    }[what]
    return JSON.stringify({ status: 200, body: JSON.stringify(reply ?? []) })
  }
  const login = { name: 'a', address: {}, run } as Login
  const sleep: World['sleep'] = async (ms) => {
    nowMs += ms
  }
  const world = { nowMs: () => nowMs, sleep, warn: (line) => void said.push(line) } as World
  const job = {
    world,
    progress: new Progress(world, new Set()),
    managers: new Managers([login], world),
    skipped: new Set(skipped),
    timeoutMs: 0,
    isForced: false,
  }
  const error = await new Turn(login, own, MARK, job).run([own, newNode('b')]).catch(String)
  return [String(error), textAt(own, 'Spec', 'Availability')]
}

test.each([
  ['it is down', { Status: { State: 'down' } }],
  ['another run has not finished', { Spec: withMark({}, { ...MARK, availability: 'active' }) }],
])(
  'a drain is undone because of another node, unless that is skipped: %s',
  async (cause, change) => {
    expect(await takeTurn(change)).toEqual([expect.stringContaining(`b: ${cause}`), 'active'])
    expect(await takeTurn(change, ['b'])).toEqual(['Error: it reboots', 'drain'])
  },
)

test.each([
  [50_000, 'it reboots'],
  [70_000, 'the daemon does not answer'],
])('a drain waits for a minute for a busy manager: %d ms', async (silenceMs, end) => {
  expect(await takeTurn({}, [], silenceMs)).toEqual([expect.stringContaining(end), 'drain'])
})

test('a turn names the services that pause', async () => {
  said.length = 0
  await takeTurn({})

  expect(said).toContain('a: these services pause while their volumes move: shop_db')
})

test('a node that only waits for its turn holds no reboot up', async () => {
  expect(await takeTurn({ Spec: withMark({}, MARK) })).toEqual(['Error: it reboots', 'drain'])
})
