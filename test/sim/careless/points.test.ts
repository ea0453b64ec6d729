/** Tells scripted stories about a rewind that is under way when something else happens. */
import { expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { emptyStackDeploy } from '../../../proto/gen/control.ts'
import type { VolumeChange } from '../../../proto/gen/volumes.ts'
import { CHECKPOINT_EVERY_MS } from '../../../rules/data/checkpoints.ts'
import { withWrite } from '../volumes/writes.ts'
import { goBack, takeCheckpoint } from './checkpoint-commands.ts'
import type { Host } from './host.ts'
import { Operator } from './operator.ts'
import { deploy } from './service-commands.ts'
import { newDatabase, type Shop, STACK } from './shop.ts'
import { CHECKPOINT_SEEDS_FROM, Swarm } from './swarm.ts'
import { backUpSwarm, restoreOn, setProduction } from './swarm-commands.ts'

const NAME = 'shop_data'
const SHOP: Shop = { names: [NAME], settings: undefined, stopAfterMs: 0, constraints: [] }

/** Runs until the home has the order to go back. */
async function orderRewind(seed = CHECKPOINT_SEEDS_FROM) {
  const swarm = new Swarm(seed, undefined)
  const operator = new Operator(swarm)
  const getVolume = () => defined(operator.findVolume(NAME), 'it is deployed')
  // The story has no random faults.
  operator.isDone = true
  swarm.jobFailure = 0
  for (const host of swarm.hosts) host.start()
  swarm.run(2_000)
  setProduction(operator)
  swarm.run(1_000)
  deploy(operator, SHOP)
  swarm.run(30_000)
  takeCheckpoint(operator)
  swarm.run(30_000)
  backUpSwarm(operator)
  const home = defined(swarm.findHost(getVolume().nodeId), 'it has a home')
  const copy = defined(home.volumes.disk.findInPlace(NAME), 'the home has it')
  await goBackNow(operator)
  const isOrdered = () => getVolume().checkpoints?.jobs.some(({ step }) => step === 'rewind')
  for (let left = 400; left > 0 && !isOrdered(); left--) {
    const tickMs = swarm.schedule.nowMs + 250
    while (!isOrdered() && swarm.schedule.step(tickMs));
    swarm.group.tick()
    for (const host of swarm.hosts) host.tick()
  }
  return { swarm, operator, home, copy, getVolume }
}

function goBackNow(operator: Operator): Promise<void> {
  const Point = new Date(operator.swarm.wallMs()).toISOString()
  return goBack(operator, { stack: '', volume: NAME }, { Point })
}

/** Returns the other hosts. */
function cutOff(swarm: Swarm, host: Host): readonly Host[] {
  const others = swarm.hosts.filter((each) => each !== host)
  for (const { name } of others) {
    swarm.network.cut(host.name, name)
    swarm.network.cut(name, host.name)
  }
  return others
}

/** The home has the order to go back, but its disk hangs. It does not reach the restored swarm. */
async function restoreDuringRewind() {
  const { swarm, operator, home, copy, getVolume } = await orderRewind()
  const { undoId, source } = defined(getVolume().checkpoints?.rewind, 'it is under way')
  const point = defined(
    home.volumes.checkpoints.find(copy.volumeId, source?.checkpointId ?? ''),
    'the home has checked it',
  )
  home.volumes.disk.hangsUntilMs = Infinity
  swarm.run(1_000)
  const others = cutOff(swarm, home)
  restoreOn(operator, defined(others[0], 'there are three hosts'), () => true)
  swarm.run(10_000)
  return { swarm, home, copy, point, undoId, getVolume }
}

test('a home that has not heard of a restore carries out its rewind, and keeps the undo point', async () => {
  const { swarm, home, copy, point, undoId, getVolume } = await restoreDuringRewind()
  const replaced = copy.history

  home.volumes.disk.heal()
  swarm.run(1_000)
  swarm.network.heal()
  swarm.run(30_000)
  // The restored managers learn of the later checkpoints with the next one.
  swarm.run(CHECKPOINT_EVERY_MS)
  swarm.watcher.checkSwitches()

  expect([...swarm.violations]).toEqual([])
  expect(swarm.counts.get('copies that are overwritten')).toBe(1)
  expect(getVolume().checkpoints?.points.map(({ id }) => id)).toContain(undoId)
  expect(home.volumes.checkpoints.find(point.volumeId, undoId)?.history).toBe(replaced)
})

test('a home that has heard of a restore must not begin its rewind', async () => {
  const { swarm, home, copy, point } = await restoreDuringRewind()

  swarm.network.heal()
  swarm.run(30_000)
  home.volumes.disk.heal()
  swarm.run(30_000)

  expect([...swarm.violations]).toEqual([])
  expect(swarm.counts.get('copies that are overwritten')).toBeUndefined()

  swarm.points.overwrites(copy, point, withWrite(undefined, '', swarm.schedule.nowMs))

  expect([...swarm.violations]).toEqual([expect.stringContaining('nobody has asked for that')])
})

test('a lost home carries out its rewind once its disk works again', async () => {
  // This swarm has three managers.
  const { swarm, home, getVolume } = await orderRewind(CHECKPOINT_SEEDS_FROM + 1)
  home.volumes.disk.hangsUntilMs = Infinity
  swarm.run(1_000)
  cutOff(swarm, home)
  swarm.run(120_000)
  expect(getVolume().checkpoints?.outcomes).toMatchObject([{ error: '' }])

  home.volumes.disk.heal()
  swarm.run(10_000)

  expect([...swarm.violations]).toEqual([])
  expect(swarm.counts.get('copies that are overwritten')).toBe(2)
})

test('a lost home carries out its rewind after the volume has gone back to another point', async () => {
  const { swarm, operator, home, getVolume } = await orderRewind(CHECKPOINT_SEEDS_FROM + 1)
  home.volumes.disk.hangsUntilMs = Infinity
  swarm.run(1_000)
  cutOff(swarm, home)
  swarm.run(120_000)
  takeCheckpoint(operator)
  swarm.run(30_000)
  await goBackNow(operator)
  swarm.run(60_000)
  expect(getVolume().checkpoints?.outcomes).toMatchObject([{ error: '' }, { error: '' }])

  home.volumes.disk.heal()
  swarm.run(10_000)

  expect([...swarm.violations]).toEqual([])
  expect(swarm.counts.get('copies that are overwritten')).toBe(3)
})

test('a deployment that comes while a volume saves its present data does not hold the rewind up', async () => {
  const { swarm, operator, getVolume } = await orderRewind()
  swarm.run(30_000)
  await goBackNow(operator)
  const isSaving = () => getVolume().checkpoints?.round?.point?.cause === 'rewind'
  for (let left = 400; left > 0 && !isSaving(); left--) swarm.run(250)
  const services = [newDatabase(SHOP, 'postgres:18')]
  operator.send({
    kind: 'stackDeploy',
    stackDeploy: { ...emptyStackDeploy, name: STACK, services },
  })
  swarm.run(250)
  expect(getVolume().checkpoints).toMatchObject({
    rewind: { phase: 'saving' },
    wish: { cause: 'deployment' },
  })

  swarm.run(60_000)

  expect(getVolume().checkpoints?.outcomes).toMatchObject([{ error: '' }, { error: '' }])
  expect([...swarm.violations]).toEqual([])
})

test('a switch of sides right after a cancelled rewind starts no task on a half-written file', async () => {
  const { swarm, operator, home, copy, getVolume } = await orderRewind()
  const nodeId = defined(getVolume().mirror?.nodeId, 'it has a mirror')
  const ask = (action: VolumeChange['action']): void =>
    operator.send({
      kind: 'volumeChange',
      volumeChange: { name: NAME, action, version: undefined },
    })
  const untilMs = swarm.schedule.nowMs + 10_000
  while (copy.history?.pending === undefined && swarm.schedule.step(untilMs));
  const isHalfWritten = copy.history?.pending !== undefined
  home.volumes.disk.hangsUntilMs = swarm.schedule.nowMs + 3_000

  ask({ kind: 'cancel', cancel: {} })
  ask({ kind: 'move', move: { nodeId } })
  swarm.run(60_000)

  expect([isHalfWritten, getVolume().nodeId, ...swarm.violations]).toEqual([true, nodeId])
})
