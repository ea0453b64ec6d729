/**
 * Handles the `/swarm` routes. Creating, joining and leaving a swarm change this node, so the local
 * daemon performs them. The other requests apply to the whole cluster.
 */
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { getCluster } from '../../../manager/ca/ca.ts'
import { newDenial } from '../../../manager/model/access/access.ts'
import { listSigners, signingRoot } from '../../../manager/model/keys/root-ca.ts'
import { formatUnlockKey, parseUnlockKey } from '../../../manager/model/keys/unlock-key.ts'
import { checkPools } from '../../../manager/requests/validate-pools.ts'
import type { Cluster, NextRoot } from '../../../proto/gen/objects.ts'
import type { ClusterSpec } from '../../../proto/gen/specs.ts'
import type { Reply } from '../../../rules/api/operations.ts'
import { listAcceptedLosses } from '../../access/accepted-losses.ts'
import type { LocalNode } from '../../backend.ts'
import { getKnownVersion, getVersion, isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, json, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { listAsGiven } from '../../shape/as-given.ts'
import { swarmToJson } from '../../shape/objects.ts'
import { OWN } from '../../shape/shape.ts'
import {
  clusterSpec,
  joinRequest,
  readInitRequest,
  readSigningRoot,
  unlockRequest,
} from '../../shape/specs.ts'

const RECONNECT_ADDRS_MAX = 64

export const swarmRoutes: readonly Route[] = [
  { method: 'GET', path: '/swarm', answer: inspectSwarm },
  { method: 'POST', path: '/swarm/init', answer: initSwarm, isPatient: true },
  { method: 'POST', path: '/swarm/join', answer: joinSwarm, isPatient: true },
  { method: 'POST', path: '/swarm/leave', answer: leaveSwarm, isPatient: true },
  { method: 'POST', path: '/swarm/update', answer: updateSwarm },
  { method: 'GET', path: '/swarm/unlockkey', answer: showUnlockKey },
  { method: 'POST', path: '/swarm/unlock', answer: unlockSwarm, isPatient: true },
  serve('POST /reconnect', (api, _ask, { body }) => reconnect(api, body.RemoteAddrs ?? [])),
]

async function inspectSwarm(api: Api, ask: ApiRequest): Promise<Answer> {
  const swarm = swarmToJson(getCluster(await readView(api, ask)), getKnownVersion(ask) === OWN)
  // A join token would outlive the dashboard session that read it.
  if (ask.caller.isSession !== true) return json(swarm)
  return json({ ...swarm, JoinTokens: { Worker: '', Manager: '' } })
}

async function initSwarm(api: Api, ask: ApiRequest): Promise<Answer> {
  const request = readInitRequest(ask.body ?? {})
  checkPools(request)
  if (request.spec.autolockManagers) checkMaySeeUnlockKey(ask)
  const spec = keepGiven(request.spec, Object(ask.body).Spec)
  return json(await api.backend.init({ ...request, spec }))
}

function keepGiven(spec: ClusterSpec, given: unknown): ClusterSpec {
  return { ...spec, asGiven: new Map(listAsGiven(given, clusterSpec.write(spec))) }
}

async function joinSwarm(api: Api, ask: ApiRequest): Promise<Answer> {
  const request = joinRequest.read(ask.body ?? {}, '')
  if (request.remoteAddrs.length === 0) throw refusal('at least 1 RemoteAddr is required to join')
  if (request.joinToken === '') throw refusal('join token is necessary to join a cluster')
  await api.backend.join(request)
  return done()
}

async function reconnect(
  api: Api,
  remoteAddrs: readonly string[],
): Promise<Reply<'POST /reconnect'>> {
  if (remoteAddrs.length === 0 || remoteAddrs.length > RECONNECT_ADDRS_MAX)
    throw refusal(`RemoteAddrs must list between 1 and ${RECONNECT_ADDRS_MAX} managers`)
  const { state } = api.backend.local()
  if (state === 'inactive') throw new SwarmError('unavailable', 'This node is not part of a swarm')
  if (state === 'locked')
    throw new SwarmError('unavailable', 'this manager is locked: run "tsswarm swarm unlock" first')
  const found = await api.backend.reconnect(remoteAddrs)
  if (found.length === 0)
    throw refusal(
      `no manager of this swarm answers at ${remoteAddrs.join(', ')}: check that the daemon runs there and that its port is open`,
      'not-found',
    )
  return found.map(({ nodeId, addr }) => ({ NodeID: nodeId, Addr: addr }))
}

async function leaveSwarm(api: Api, ask: ApiRequest): Promise<Answer> {
  const force = isSet(ask.query, 'force')
  const losses = listAcceptedLosses(ask)
  if (!force) refuseLeavingManager(api.backend.local())
  await api.backend.leave({ force, ...(losses[0] && { losses }) })
  return done()
}

async function updateSwarm(api: Api, ask: ApiRequest): Promise<Answer> {
  const asked = clusterSpec.read(ask.body ?? {}, '')
  const cluster = getCluster(await api.backend.read('linearizable'))
  const rotateUnlockKey = isSet(ask.query, 'rotateManagerUnlockKey')
  if (asked.autolockManagers && (rotateUnlockKey || cluster.unlockKey.length === 0))
    checkMaySeeUnlockKey(ask)
  // tsswarm's own client sends the stored values back, so the given ones stay.
  const spec =
    getKnownVersion(ask) === OWN
      ? { ...asked, asGiven: (cluster.spec ?? asked).asGiven }
      : keepGiven(asked, ask.body)
  await api.backend.write({
    kind: 'clusterUpdate',
    clusterUpdate: {
      version: getVersion(ask.query),
      spec,
      nextRoot: await findNextRoot(api, cluster, spec, readSigningRoot(ask.body)),
      rotateWorkerToken: isSet(ask.query, 'rotateWorkerToken'),
      rotateManagerToken: isSet(ask.query, 'rotateManagerToken'),
      rotateUnlockKey,
    },
  })
  return done()
}

/** A new key that nobody has seen would lock the managers for good at their next restart. */
function checkMaySeeUnlockKey({ caller }: ApiRequest): void {
  if (caller.isSession !== true) return
  throw newDenial(
    caller,
    'may not turn autolock on or rotate its key, because a sign-in or a session cannot read the new unlock key: use SSH or a token with a secret',
  )
}

/**
 * Returns the replacement root certificate, either supplied by the client or generated at its
 * request. Returns undefined if the root certificate stays the same.
 */
async function findNextRoot(
  api: Api,
  { rootCa, spec }: Cluster,
  wanted: ClusterSpec,
  given: ReturnType<typeof readSigningRoot>,
): Promise<NextRoot | undefined> {
  const { certificatePem, keyPem } = given
  if (certificatePem === '' && keyPem !== '')
    throw refusal('if a signing CA key is provided, the signing CA cert must also be provided')
  if (rootCa === undefined) return undefined
  if (certificatePem === '')
    return wanted.forceRotate === spec?.forceRotate
      ? undefined
      : api.backend.newNextRoot(rootCa, undefined)
  const present = signingRoot(rootCa)
  const isSame = certificatePem.trim() === present.certificatePem.trim()
  // Resending the current root certificate changes nothing, unless the request adds a private key
  // that the managers lack. That starts a root rotation.
  if (isSame && (present.keyPem !== '' || keyPem === '')) return undefined
  if (keyPem !== '' || listSigners(wanted, given).length > 0)
    return api.backend.newNextRoot(rootCa, given)
  throw refusal(
    'CAConfig.SigningCAKey: the key of the new root is needed, or an external authority that signs with it',
  )
}

/** Returns the key for unlocking managers after a restart. It is empty if autolock is off. */
async function showUnlockKey(api: Api, ask: ApiRequest): Promise<Answer> {
  const { unlockKey } = getCluster(await readView(api, ask))
  return json({ UnlockKey: formatUnlockKey(unlockKey) })
}

async function unlockSwarm(api: Api, ask: ApiRequest): Promise<Answer> {
  const { state } = api.backend.local()
  if (state === 'inactive') throw new SwarmError('unavailable', 'This node is not part of a swarm')
  if (state !== 'locked') throw new SwarmError('already-exists', 'swarm is not locked')
  await api.backend.unlock(parseUnlockKey(unlockRequest.read(ask.body ?? {}, '').unlockKey))
  return done()
}

function refuseLeavingManager({ isManager, managers }: LocalNode): void {
  if (!isManager) return
  const reachable = managers.filter(({ isReachable }) => isReachable).length
  const leaving =
    'You are attempting to leave the swarm on a node that is participating as a manager. '
  const remaining = managers.length - 1
  const why =
    managers.length <= 1
      ? 'Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. '
      : reachable - 1 <= remaining / 2
        ? `Removing this node leaves ${remaining} managers of which ${Math.max(0, reachable - 1)} are reachable. Without a majority the swarm cannot be changed any more. Use \`--force\` to suppress this message. `
        : 'Demote it first with `node demote`, or use `--force` to suppress this message. '
  throw new SwarmError('unavailable', leaving + why)
}
