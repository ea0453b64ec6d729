/** Tests the agent through a restart of its daemon, a pause of the managers and its host's shutdown. */
import { describe, expect, test } from 'vitest'
import { defined } from '../lib/assert.ts'
import { SwarmError } from '../lib/errors.ts'
import { getFenceMs } from '../manager/model/disconnect.ts'
import { emptyNetworkAddress } from '../proto/gen/objects.ts'
import { emptyVolumeHome, emptyVolumeOrders, type VolumeOrders } from '../proto/gen/volumes.ts'
import { change, container, full, Host } from '../test/agent-host.ts'
import { task } from '../test/build.ts'
import { volumeMount } from '../test/volume-swarm.ts'
import { SHUTDOWN_MAX_MS } from './host-shutdown.ts'

const PLACE = {
  nodeId: 'n1',
  status: { state: 'assigned' },
  networks: [emptyNetworkAddress],
} as const
const SPEC = { disconnect: { stopAfterMs: 10_000 }, container: { mounts: [volumeMount('data')] } }
const DB = task({ ...PLACE, id: 'db', spec: SPEC })
const WEB = task({ ...PLACE, id: 'web' })
const HOME = { ...emptyVolumeHome, id: 'v', name: 'data', isOpen: true, maxLossMs: 30_000 }
const ORDERS = { ...emptyVolumeOrders, homes: [HOME] }
const BROKEN = new SwarmError('unavailable', 'the session broke')

/** Returns a host that runs both tasks. Its last contact was at 50 ms, and the time is 1,000 ms. */
function running(volumes: VolumeOrders = ORDERS): Host {
  const host = new Host()
  host.run()
  host.assign({ ...full(5, [DB, WEB]), volumes })
  for (const step of ['prepare db', 'start db', 'prepare web', 'start web']) host.done(step)
  host.wait(950)
  return host
}

function restart(host: Host, upMs: number): Host {
  const containers = [container('db', 'running'), container('web', 'running')]
  return new Host({ state: defined(host.saved, 'it has saved'), containers, upMs })
}

function endStream(host: Host, error?: SwarmError): void {
  host.step({ kind: 'disconnected', session: host.session, error })
}

function stopDaemon(error?: SwarmError): Host {
  const host = running()
  host.step({ kind: 'stop', returnMs: 60_000 })
  endStream(host, error)
  return host
}

function connect(host: Host): void {
  for (const before = host.session; host.session === before;) host.wait(50)
  host.step({ kind: 'connected', session: host.session })
}

function live(host: Host, durationMs: number): void {
  for (let lived = 0; lived < durationMs; lived += 500) {
    host.wait(500)
    host.answer()
  }
}

function order(host: Host, part: Partial<VolumeOrders>, updates = [WEB]): void {
  const { index } = host.agent.status().mark
  host.assign(change(index, index + 1, { updates, volumes: { ...ORDERS, ...part } }))
}

const count = (host: Host, kind: string): number =>
  host.sent.filter((body) => body?.kind === kind).length
const killMs = (host: Host): number => host.agent.listFenced()[0]?.killBootMs ?? Number.NaN

describe('max-loss', () => {
  test.each([
    [30_000, { stopBootMs: 12_550, killBootMs: 15_050 }, 5_000],
    [600_000, { stopBootMs: 15_050, killBootMs: 20_050 }, 10_000],
    [0, { stopBootMs: 15_050, killBootMs: 25_050 }, undefined],
  ])('of %i ms gives the keeper and the agent their deadline', (maxLossMs, times, graceMs) => {
    const host = running({ ...ORDERS, homes: [{ ...HOME, maxLossMs }] })

    host.wait(10_000)

    expect(host.agent.listFenced()).toMatchObject([times])
    expect(host.stopGraces).toEqual([graceMs])
  })

  test.each([
    [12_050, 3_000],
    [20_000, 0],
  ])('holds for a daemon that starts without contact at %i ms', (upMs, graceMs) => {
    const host = restart(running(), upMs)

    expect([killMs(host), host.stopGraces]).toEqual([15_050, [graceMs]])
  })
})

describe('a restart of the daemon', () => {
  test('keeps a fenced task running, and ends it before the managers replace it', () => {
    const old = stopDaemon()
    const host = restart(old, 31_000)
    host.wait(29_000)
    const before = host.underway()

    host.wait(200)

    expect([before, host.underway()]).toEqual([[], ['stop db']])
    expect(killMs(old)).toBe(killMs(host))
    expect(killMs(old) / 0.9).toBeLessThan((60_000 + getFenceMs(DB.spec)) / 1.1)
  })

  test('extends no fence without a confirmation in time', () => {
    const late = running()
    late.step({ kind: 'stop', returnMs: 60_000 })
    late.wait(5_100)
    endStream(late)

    expect([killMs(late), killMs(stopDaemon(BROKEN))]).toEqual([15_050, 15_050])
  })

  test('waits until the extension is on disk', () => {
    const host = running()
    host.isQuick = false
    host.step({ kind: 'stop', returnMs: 60_000 })
    endStream(host)
    expect(host.log).not.toContain('done')

    host.persisted()

    expect(host.log).toContain('done')
  })

  test('ends the extension on disk before the hello', () => {
    const host = restart(stopDaemon(), 5_000)
    host.isQuick = false
    connect(host)
    host.wait(1_000)
    expect(count(host, 'hello')).toBe(0)

    host.persisted()

    expect([count(host, 'hello'), killMs(restart(host, 7_000))]).toEqual([1, 20_550])
  })
})

describe('a pause', () => {
  test('outlasts managers that refuse the node, and ends with a new session', () => {
    const host = running()
    host.receive({
      kind: 'command',
      command: { body: { kind: 'pause', pause: { returnMs: 60_000 } } },
    })
    endStream(host)
    while (host.nowMs < 40_000) {
      connect(host)
      host.wait(100)
      endStream(host, BROKEN)
    }

    connect(host)
    host.wait(500)

    expect([host.underway(), count(host, 'hello')]).toEqual([[], 2])
  })

  test.each([
    ['was refused', (host: Host) => endStream(host, BROKEN), 2],
    ['is under way', (host: Host) => endStream(host), 1],
    ['was ended', (host: Host) => [endStream(host), host.step({ kind: 'resume' })], 2],
    ['has used up the extension', (host: Host) => [endStream(host), host.wait(49_000)], 2],
  ])('that %s decides whether the agent dials', (_, event, sessions) => {
    const host = running()
    host.step({ kind: 'pause', returnMs: 60_000, quietMs: 60_000 })

    event(host)
    host.wait(1_000)

    expect(host.session).toBe(sessions)
  })
})

describe('the shutdown of the host', () => {
  function shuttingDown(): Host {
    const host = running()
    host.step({ kind: 'shut-down' })
    return host
  }

  test('serves during the handover, reports the fenced tasks, and drains the others', () => {
    const host = shuttingDown()
    expect(host.sent.at(-1)).toMatchObject({
      description: { description: { isShuttingDown: true } },
    })
    order(host, { isHandingOver: true })
    live(host, 60_000)
    expect(host.underway()).toEqual([])

    order(host, { mayShutDown: true }, [{ ...DB, id: 'next' }])
    live(host, 1_000)
    expect([host.underway(), count(host, 'goodbye')]).toEqual([['stop db'], 0])
    host.done('stop db')
    expect(host.reported()).toEqual({ db: 'failed', next: 'failed', web: 'running' })
    expect(count(host, 'goodbye')).toBe(0)
    host.wait(1_000)
    expect(host.sent.at(-1)).toEqual({ kind: 'goodbye', goodbye: { returnMs: 0 } })

    endStream(host)
    host.wait(2_900)
    expect(host.log).not.toContain('done')
    host.wait(100)
    expect(host.log).toContain('done')
    expect(host.agent.listRunning()).toMatchObject([{ id: 'web' }])
  })

  test.each([
    ['a handover that does not end', { isHandingOver: true }, SHUTDOWN_MAX_MS - 2 * 20_000],
    ['silent managers', {}, 15_000],
    ['silent managers, without volumes,', { homes: [] }, 3_000],
  ])('waits for %s only so long', (_, orders, waitMs) => {
    const host = shuttingDown()
    order(host, orders)
    live(host, waitMs - 500)
    const before = host.underway()

    live(host, 1_000)

    expect([before, host.underway()]).toEqual([[], ['stop db']])
  })

  test('does not take a long heartbeat period for a lost leader', () => {
    const host = new Host()
    host.run()
    host.receive({ kind: 'start', start: { heartbeatPeriodMs: 30_000 } })
    host.step({ kind: 'shut-down' })
    host.assign({ ...full(5, []), volumes: { ...ORDERS, isHandingOver: true } })

    host.wait(29_000)

    expect(count(host, 'goodbye')).toBe(0)
  })

  test('goes on if the leader is lost', () => {
    const host = shuttingDown()
    order(host, { isHandingOver: true })
    host.wait(10_000)
    host.done('stop db')

    host.wait(6_000)

    expect(host.log).toContain('done')
  })

  test('stops a task whose volume moves as soon as no node sends it connections', () => {
    const host = shuttingDown()
    order(host, { homes: [{ ...HOME, isOpen: false }] }, [{ ...DB, desiredState: 'shutdown' }])
    const before = host.underway()

    host.receive({ kind: 'networksSettled', networksSettled: { index: 6 } })

    expect([before, host.underway()]).toEqual([[], ['stop db']])
  })
})
