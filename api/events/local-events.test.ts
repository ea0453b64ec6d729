/**
 * Tests the events of standalone containers: their format, the filters, and how many of them are
 * kept in memory.
 */
import { expect, test } from 'vitest'
import type { StandaloneEvent } from '../../engine/standalone/model/requests.ts'
import { emptyTask } from '../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { emptyStandaloneContainer } from '../../proto/gen/standalone.ts'
import { WALL_MS } from '../../test/backend.ts'
import { expectEngineEvent } from '../../test/engine-checks.ts'
import { formatEvent, isLocalWanted, LocalEvents } from './local-events.ts'

const KEPT = 256
const labels = new Map([['team', 'a']])
const spec = { ...emptyTaskSpec, container: { ...emptyContainerSpec, labels } }
const container = {
  ...emptyStandaloneContainer,
  id: 'c1',
  name: 'web',
  task: { ...emptyTask, spec },
  config: '{"Image":"hello:1"}',
}

function tell(events: readonly Pick<StandaloneEvent, 'action' | 'attributes'>[]): LocalEvents {
  let add: (event: StandaloneEvent) => void = () => undefined
  const local = new LocalEvents({
    watch: (listener) => {
      add = listener
      return () => undefined
    },
  })
  for (const event of events) add({ ...event, container, wallMs: WALL_MS })
  return local
}

test('an event has the members that Docker and docker-compose read', () => {
  const attributes = { networkId: 'n1', network: 'app' }
  const all = tell([
    { action: 'die', attributes: { exitCode: '3' } },
    { action: 'connect', attributes },
  ]).read(0)
  const [died, connected] = all.map((event) => JSON.parse(formatEvent(event)))

  expect(died).toEqual({
    status: 'die',
    id: 'c1',
    from: 'hello:1',
    Type: 'container',
    Action: 'die',
    Actor: { ID: 'c1', Attributes: { team: 'a', exitCode: '3', image: 'hello:1', name: 'web' } },
    scope: 'local',
    time: WALL_MS / 1_000,
    timeNano: WALL_MS * 1e6,
  })
  expect(connected).toMatchObject({
    Type: 'network',
    Action: 'connect',
    Actor: { ID: 'n1', Attributes: { container: 'c1', name: 'app', type: 'bridge' } },
  })
  for (const { status: _, id: __, from: ___, ...event } of [died, connected])
    expectEngineEvent(event)
})

test.each<readonly [Record<string, string>, boolean]>([
  [{ container: 'web' }, true],
  [{ container: 'other' }, false],
  [{ event: 'exec_start', label: 'team=a' }, true],
  [{ event: 'start' }, false],
  [{ image: 'hello:1', type: 'container', scope: 'local' }, true],
  [{ scope: 'swarm' }, false],
  [{ network: 'web' }, false],
])('the filters %j match: %s', (wanted, isWanted) => {
  const filters = new Map(Object.entries(wanted).map(([name, value]) => [name, [value]]))
  const [event] = tell([{ action: 'exec_start: date', attributes: {} }]).read(0)

  expect(event !== undefined && isLocalWanted(filters, event)).toBe(isWanted)
})

test('only the latest events are kept', () => {
  const local = tell(Array.from({ length: KEPT + 2 }, () => ({ action: 'start', attributes: {} })))

  expect(local.end).toBe(KEPT + 2)
  expect(local.read(0)).toHaveLength(KEPT)
  expect(local.read(local.end - 1)).toHaveLength(1)
  expect(local.read(local.end)).toEqual([])
})
