/**
 * The gRPC services that a manager offers to other nodes. The function `authorize` checks the
 * caller before the request is read. The methods then call the daemon through the interface
 * `RpcHost`.
 */

import { SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { Log } from '../../lib/log.ts'
import type { Random } from '../../lib/random.ts'
import { authorize } from '../../manager/ca/authorize.ts'
import { getCluster, getRootCa, planJoin, planRenewal } from '../../manager/ca/ca.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { findNeeded } from '../../manager/model/clean-up.ts'
import { findBuiltName, findImageReader, locateImage } from '../../manager/model/image-peers.ts'
import { findBackupReader } from '../../manager/model/images/unpublished.ts'
import { signingRoot, trustedRoots } from '../../manager/model/keys/root-ca.ts'
import { findOtherHome } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import { planRelease } from '../../manager/volumes/release.ts'
import { bootstrapService, type CertificateReply, caService } from '../../proto/gen/ca.ts'
import {
  containerStreamsService,
  type FromContainer,
  type ToContainer,
} from '../../proto/gen/container-streams.ts'
import {
  type Caller,
  controlService,
  emptyCaller,
  type ForwardedWrite,
  type ForwardOutcome,
  type RelayReply,
  type RelayRequest,
  type WriteReply,
  type WriteRequest,
} from '../../proto/gen/control.ts'
import {
  type AgentCommand,
  type AgentMessage,
  dispatcherService,
  type SessionMessage,
} from '../../proto/gen/dispatcher.ts'
import { imagePeersService } from '../../proto/gen/images.ts'
import { type LogMessage, logsService } from '../../proto/gen/logs.ts'
import type { QuorumStatus } from '../../proto/gen/notify.ts'
import type { Member, NodeRole } from '../../proto/gen/types.ts'
import {
  type UsagePage,
  type UsageRequest,
  usageHistoriesService,
} from '../../proto/gen/usage-history.ts'
import { volumeHomesService, volumePlacesService } from '../../proto/gen/volume-streams.ts'
import { addService, type RpcServer } from '../../proto/grpc.ts'
import type { BidiStream, CallContext } from '../../proto/rpc.ts'
import { toOwnHost } from '../io/own-address.ts'
import type { ExternalSigner, Signer } from '../io/signing.ts'
import { signCertificate } from './sign-certificate.ts'

/** The daemon functions that the gRPC services call. */
export type RpcHost = {
  readonly nodeId: string
  readonly clusterId: string
  /**
   * The epoch of the cluster. This number increases when a user recreates the cluster with
   * `--force-new-cluster`.
   */
  readonly epoch: number
  readonly signer: Signer
  readonly externalSigner: ExternalSigner
  readonly random: Random
  readonly log: Log
  readonly readClaims: (certificate: Uint8Array | string) => CertificateClaims
  readonly wallMs: () => number
  readonly view: () => View
  /** Returns the cluster state with a linearizable read, which includes all acknowledged writes. */
  readonly read: () => Promise<View>
  readonly write: (request: WriteRequest) => Promise<WriteReply>
  readonly forwards: (stream: BidiStream<ForwardedWrite, ForwardOutcome>) => Promise<void>
  readonly relay: (request: RelayRequest) => Promise<RelayReply>
  readonly command: (nodeId: string, command: AgentCommand, hops: number) => Promise<boolean>
  readonly digest: (index: number) => Promise<Uint8Array>
  /**
   * Records a periodic probe from the manager `raftId`. The probe proves that the sender can reach
   * this manager.
   */
  readonly probed: (raftId: number) => void
  readonly quorum: () => QuorumStatus
  readonly session: (
    nodeId: string,
    peerAddr: string,
    stream: BidiStream<AgentMessage, SessionMessage>,
  ) => Promise<void>
  readonly publishLogs: (nodeId: string, messages: AsyncIterable<LogMessage>) => Promise<void>
  readonly acceptStream: (
    nodeId: string,
    stream: BidiStream<FromContainer, ToContainer>,
  ) => Promise<void>
  readonly listMembers: () => readonly Member[]
  readonly readUsage: (request: UsageRequest) => AsyncIterable<UsagePage>
}

/**
 * Adds the only gRPC service that accepts nodes without a certificate. It serves the cluster's root
 * certificate, and issues certificates to nodes with a valid join token.
 */
export function addBootstrapService(server: RpcServer, host: RpcHost): void {
  addService(
    server,
    bootstrapService,
    {
      getRootCertificate: async () => ({
        certificatePem: getRootCa(host.view()).certificatePem,
      }),
      issueCertificate: async ({ token, csrPem, availability }) => {
        const role = planJoin(host.view(), token, Date.now())
        return issue(host, csrPem, {
          token,
          nodeId: newId(host.random),
          role,
          availability,
          caller: emptyCaller,
        })
      },
    },
    { admit: () => undefined, onError: (error) => logBug(host, error) },
  )
}

/**
 * Adds the gRPC services for nodes that have a certificate. For each method, the `.proto` file
 * defines which roles may call it.
 */
export function addMemberServices(server: RpcServer, host: RpcHost): void {
  const callerOf = (call: CallContext, roles: readonly string[]): Caller => {
    if (call.certificate === undefined)
      throw new SwarmError('unauthenticated', 'a node certificate is required')
    return authorize(host.view(), host.readClaims(call.certificate), {
      roles,
      clusterId: host.clusterId,
    })
  }
  const anyRole = ['worker', 'manager']
  const options = {
    admit: (method: { readonly roles: readonly string[] }, call: CallContext): void => {
      callerOf(call, method.roles)
    },
    onError: (error: unknown): void => logBug(host, error),
  }
  addService(
    server,
    dispatcherService,
    {
      session: (stream, call) => {
        const [{ nodeId }, caller] = [callerOf(call, anyRole), hostOf(call.peerAddress)]
        return host.session(nodeId, nodeId === host.nodeId ? toOwnHost(caller) : caller, stream)
      },
    },
    options,
  )
  addService(
    server,
    caService,
    {
      renewCertificate: async ({ csrPem }, call) =>
        renewCertificateOf(host, csrPem, callerOf(call, anyRole)),
      joinMembers: async ({ raftAddr, addr, raftId }, call) => {
        const caller = callerOf(call, ['manager'])
        const reply = await host.write({
          caller,
          body: {
            kind: 'memberJoin',
            memberJoin: { nodeId: caller.nodeId, raftAddr, addr, raftId },
          },
        })
        const { member, members } = reply
        return { member, members, clusterId: host.clusterId, epoch: host.epoch }
      },
      reportClone: async ({ hostname }, call) => {
        const caller = callerOf(call, anyRole)
        const cloneReport = { hostname, addr: hostOf(call.peerAddress) }
        await host.write({ caller, body: { kind: 'cloneReport', cloneReport } })
        return {}
      },
      leave: async (_, call) => {
        const caller = callerOf(call, anyRole)
        await host.write({
          caller,
          body: {
            kind: 'nodeLeave',
            nodeLeave: {
              nodeId: caller.nodeId,
              announceReturn: false,
              returnMs: 0,
              isShutdown: false,
              hello: undefined,
            },
          },
        })
        return {}
      },
    },
    options,
  )
  addService(
    server,
    controlService,
    {
      forward: (stream) => host.forwards(stream),
      relay: (request) => host.relay(request),
      digest: async ({ index }) => ({ digest: await host.digest(index) }),
      probe: async ({ raftId }, call) => {
        refuseExpired(host, call)
        host.probed(raftId)
        const { index } = host.view()
        return {
          raftMembers: { epoch: host.epoch, index, members: host.listMembers() },
          quorum: host.quorum(),
        }
      },
      command: async ({ nodeId, command, hops }) => ({
        delivered: command === undefined ? false : await host.command(nodeId, command, hops),
      }),
    },
    options,
  )
  addService(
    server,
    logsService,
    {
      publish: async (stream, call) => {
        await host.publishLogs(callerOf(call, anyRole).nodeId, stream)
        await stream.send({})
      },
    },
    options,
  )
  addService(
    server,
    containerStreamsService,
    { open: (stream, call) => host.acceptStream(callerOf(call, anyRole).nodeId, stream) },
    options,
  )
  addService(
    server,
    usageHistoriesService,
    {
      read: async (request, stream) => {
        for await (const page of host.readUsage(request)) await stream.send(page)
      },
    },
    options,
  )
  addService(
    server,
    volumePlacesService,
    {
      findHome: async ({ name }, call) =>
        findOtherHome(host.view(), callerOf(call, anyRole).nodeId, name),
    },
    options,
  )
  addService(
    server,
    imagePeersService,
    {
      find: async ({ image }, call) => {
        const { nodeId } = callerOf(call, anyRole)
        const view = await host.read()
        if (!findImageReader(view, nodeId, image).allowed)
          throw new SwarmError('permission-denied', `node ${nodeId} has no task with ${image}`)
        return locateImage(view, nodeId, image)
      },
      checkReader: async ({ nodeId, image }) => {
        const view = await host.read()
        return findBackupReader(view, nodeId, image) ?? findImageReader(view, nodeId, image)
      },
      findBuilt: async (name) => findBuiltName(host.view(), name),
      findNeeded: async (candidates, call) => {
        const { nodeId } = callerOf(call, anyRole)
        return findNeeded(await host.read(), nodeId, candidates)
      },
    },
    options,
  )
  addService(
    server,
    volumeHomesService,
    {
      release: async ({ name, acceptsLoss, canWait, awaitedId }, call) => {
        const caller = callerOf(call, anyRole)
        const view = await host.read()
        const volumeChange = planRelease(view, caller.nodeId, name, { canWait, awaitedId })
        if (volumeChange === undefined) return { isKept: false, awaitedId: '' }
        const body = { kind: 'volumeChange', volumeChange } as const
        const { id } = await host.write({ caller, body, acceptedLosses: acceptsLoss ? [name] : [] })
        return { isKept: volumeChange.action?.kind === 'remove', awaitedId: id }
      },
    },
    options,
  )
}

/**
 * Issues a new certificate for the calling node, with the role recorded for it in the cluster
 * state.
 */
export async function renewCertificateOf(
  host: RpcHost,
  csrPem: string,
  caller: Caller,
): Promise<CertificateReply> {
  const { nodeId } = caller
  const role = planRenewal(host.view(), nodeId)
  return issue(host, csrPem, { token: '', nodeId, role, availability: 'active', caller })
}

/**
 * Rejects another manager's periodic probe if the local clock says that the sender's certificate
 * has expired. Managers renew their certificates early, so the local clock is probably wrong.
 *
 * With a wrong clock, the local manager should not lead. By rejecting probes it disqualifies
 * itself, because a leader must accept probes from a quorum.
 */
function refuseExpired(host: RpcHost, { certificate }: CallContext): void {
  if (certificate === undefined) return
  if (host.wallMs() <= host.readClaims(certificate).notAfterMs) return
  throw new SwarmError(
    'unauthenticated',
    'the certificate has expired according to the clock of this manager: compare the clocks',
  )
}

type Issue = {
  readonly token: string
  readonly nodeId: string
  readonly role: NodeRole
  readonly availability: 'active' | 'pause' | 'drain'
  readonly caller: Caller
}

/**
 * Signs a certificate on this manager, and asks the leader to approve and record it. The
 * certificate is handed out only if the leader approves.
 */
async function issue(host: RpcHost, csrPem: string, wanted: Issue): Promise<CertificateReply> {
  const view = host.view()
  const cluster = getCluster(view)
  const root = getRootCa(view)
  const signing = signingRoot(root)
  const { nodeId, role } = wanted
  const certificatePem = await signCertificate(host, cluster, { csrPem, nodeId, role })
  const expiresMs = host.readClaims(certificatePem).notAfterMs
  await host.write({
    caller: wanted.caller,
    body: {
      kind: 'certificateIssue',
      certificateIssue: {
        token: wanted.token,
        nodeId,
        role,
        certificatePem,
        expiresMs,
        availability: wanted.availability,
        rootDigest: signing.digest,
      },
    },
  })
  return {
    nodeId,
    clusterId: cluster.id,
    role,
    certificatePem,
    rootCertificatePem: trustedRoots(root),
    expiresMs,
    managerAddrs: host.listMembers().map(({ addr }) => addr),
  }
}

function logBug(host: RpcHost, error: unknown): void {
  host.log.error({ error }, 'call failed because of a bug')
}

function hostOf(peerAddress: string): string {
  const at = peerAddress.lastIndexOf(':')
  return at < 0 ? peerAddress : peerAddress.slice(0, at).replaceAll(/^\[|\]$/g, '')
}
