/**
 * Answers `tsswarm doctor`'s queries about this node (docs/doctor-checks.md): its clock, disk, connections
 * and networks, and its endpoint in the temporary test network. This file only reports facts. The
 * requesting manager decides which of them are problems.
 */

import { statfs } from 'node:fs/promises'
import { connect } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { changeTable } from '../../engine/network/swarm/table-changes.ts'
import type { Diagnosis, Runtime } from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemClock } from '../../lib/io/clock.ts'
import type {
  Connection,
  FromContainer,
  HostReport,
  OpenProbe,
  ToContainer,
} from '../../proto/gen/container-streams.ts'
import type { BidiStream } from '../../proto/rpc.ts'
import { parseAddress } from '../io/address.ts'
import { toDialAddress } from '../io/own-address.ts'
import { listDamagedFiles } from './damaged-files.ts'
import { listOldRaftLogs } from './old-raft-logs.ts'

export type ExamineOptions = {
  readonly runtime: Pick<
    Runtime,
    | 'describe'
    | 'diagnosis'
    | 'ping'
    | 'listDamaged'
    | 'listVolumeWarnings'
    | 'listDiskWarnings'
    | 'listPriorityWarnings'
  >
  readonly stateDirectory: string
  readonly keptLogs?: { readonly warnings: readonly string[] } | undefined
}

type DoctorClient = {
  readonly stream: BidiStream<ToContainer, FromContainer>
  readonly messages: AsyncIterator<ToContainer>
}

const CONNECT_MS = 2_000
const CONTAINERD_MS = 6_000

/**
 * Answers the request if it is a `tsswarm doctor` node check. Returns false for any other request.
 */
export async function examine(
  wanted: ToContainer['body'],
  node: ExamineOptions,
  asker: DoctorClient,
): Promise<boolean> {
  const { stream } = asker
  switch (wanted?.kind) {
    case 'examineHost': {
      await stream.send({ body: { kind: 'clock', clock: { wallMs: systemClock.wallMs() } } })
      const hostReport = await reportHost(node, wanted.examineHost.addrs)
      await stream.send({ body: { kind: 'hostReport', hostReport } })
      return true
    }
    case 'readNetworks': {
      const { told, networkId } = wanted.readNetworks
      const tables = told.map((change) => changeTable(undefined, change))
      const networks = await getDiagnosis(node).compareNetworks(tables, networkId)
      await stream.send({ body: { kind: 'networks', networks: { networks } } })
      return true
    }
    case 'readRoutes': {
      const { routes = [] } = await node.runtime.describe()
      await stream.send({ body: { kind: 'routes', routes: { routes } } })
      return true
    }
    case 'openProbe':
      await serveProbe(getDiagnosis(node), wanted.openProbe, asker)
      return true
    default:
      return false
  }
}

function getDiagnosis({ runtime }: ExamineOptions): Diagnosis {
  if (runtime.diagnosis !== undefined) return runtime.diagnosis
  throw new SwarmError(
    'unimplemented',
    'tasks on this node are plain processes, so they are not on any swarm network: use the containerd runtime',
  )
}

async function reportHost(
  { runtime, stateDirectory, keptLogs }: ExamineOptions,
  addrs: readonly string[],
): Promise<HostReport> {
  const [isAnswering] = await Promise.all([
    isPingAnswered(runtime),
    runtime.diagnosis?.testFeatures(),
  ])
  const [described, disk, connections, barriers, ofVolumes, ofDisk] = await Promise.all([
    isAnswering ? runtime.describe() : undefined,
    statfs(stateDirectory),
    Promise.all(addrs.map(tryToConnect)),
    runtime.diagnosis?.listBarriers() ?? [],
    runtime.listVolumeWarnings?.() ?? [],
    (isAnswering && runtime.listDiskWarnings?.()) || [],
  ])
  return {
    warnings: [
      ...(described?.warnings ?? []),
      ...(keptLogs?.warnings ?? []),
      ...(runtime.listPriorityWarnings?.() ?? []),
    ],
    warningReasons: described?.warningReasons ?? [],
    stateDirectory,
    connections,
    barriers,
    closedPorts: described?.closedPorts ?? [],
    silentRuntime: isAnswering ? undefined : runtime.diagnosis?.describeContainerd(),
    damagedFiles: listDamagedFiles(stateDirectory),
    damagedRecords: (isAnswering && (await runtime.listDamaged?.())) || [],
    volumeWarnings: ofVolumes,
    diskWarnings: [...ofDisk, ...(await listOldRaftLogs(stateDirectory, systemClock.wallMs()))],
    freeBytes: disk.bavail * disk.bsize,
    totalBytes: disk.blocks * disk.bsize,
    freeInodes: disk.ffree,
    totalInodes: disk.files,
  }
}

async function isPingAnswered(runtime: ExamineOptions['runtime']): Promise<boolean> {
  const answer = runtime.ping?.().then(
    () => true,
    () => false,
  )
  return Promise.race([answer ?? true, delay(CONTAINERD_MS, false, { ref: false })])
}

function tryToConnect(addr: string): Promise<Connection> {
  const { host, port } = parseAddress(toDialAddress(addr))
  return new Promise((resolve) => {
    const socket = connect({ host, port })
    const end = (error: string): void => {
      socket.destroy()
      resolve({ addr, error })
    }
    socket.setTimeout(CONNECT_MS, () => end('no answer'))
    socket.once('connect', () => end(''))
    socket.once('error', (error) => end('code' in error ? String(error.code) : error.message))
  })
}

/**
 * `tsswarm doctor` tests connectivity on a temporary overlay network. This function attaches the
 * node to that network, and probes other nodes on request. The node stays attached until the
 * requester ends its stream, because other nodes might still be probing this one.
 */
async function serveProbe(
  diagnosis: Diagnosis,
  wanted: OpenProbe,
  { stream, messages }: DoctorClient,
): Promise<void> {
  const end = await diagnosis.openProbe(wanted)
  try {
    await stream.send({ body: { kind: 'probeOpened', probeOpened: {} } })
    for (;;) {
      const { value, done } = await messages.next()
      if (done === true) return
      if (value.body?.kind !== 'probePeers') continue
      const peers = await end.reach(value.body.probePeers.nodeIds)
      await stream.send({ body: { kind: 'probeReport', probeReport: { peers } } })
    }
  } finally {
    await end.close()
  }
}
