/** Finds the rule for each request about one container, and defines what clients can wait for. */

import type { StandaloneWait } from '../model/requests.ts'
import { type Entry, getStatus, hasProcess, isGone, refuseRemoved } from './entry.ts'
import { act, inTurn, type Plan, until } from './job.ts'
import type { ContainerRequest } from './messages.ts'
import { connect, disconnect } from './networks.ts'
import { remove } from './removal.ts'
import { rename, update } from './settings.ts'
import { restart, start } from './start.ts'
import { pause, resume, signal, stop } from './stop.ts'
import type { Table } from './table.ts'

export function planRequest(table: Table, entry: Entry, request: ContainerRequest): Plan {
  switch (request.kind) {
    case 'start':
      return start(table, entry)
    case 'stop':
      return stop(table, entry, request.stop)
    case 'restart':
      return restart(table, entry, request.stop)
    case 'signal':
      return signal(table, entry, request.signal)
    case 'pause':
      return [inTurn(entry, () => pause(table, entry))]
    case 'resume':
      return [inTurn(entry, () => resume(table, entry))]
    case 'rename':
      return [inTurn(entry, () => rename(table, entry, request.name))]
    case 'update':
      return [inTurn(entry, () => update(table, entry, request.update))]
    case 'connect':
      return connect(table, entry, request.connection)
    case 'disconnect':
      return [inTurn(entry, () => disconnect(table, entry, request.networkId))]
    case 'remove':
      return remove(table, entry, request)
    case 'wait':
      return waitFor(entry, request.condition)
    case 'attach':
      return waitForStart(entry, request.runs)
    default:
      return request satisfies never
  }
}

function waitFor(entry: Entry, condition: StandaloneWait): Plan {
  const { runs: runsBefore } = getStatus(entry)
  const wasAlive = hasProcess(entry)
  const isMet = (): boolean => {
    if (condition === 'removed' || hasProcess(entry)) return false
    const { state, runs } = getStatus(entry)
    return wasAlive || runs > runsBefore || (condition === 'not-running' && state !== 'restarting')
  }
  return [until(() => isGone(entry) || isMet())]
}

function waitForStart(entry: Entry, runs: number): Plan {
  return [
    until(() => isGone(entry) || getStatus(entry).runs > runs),
    act(() => refuseRemoved(entry)),
  ]
}
