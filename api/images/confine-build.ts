/**
 * Turns a caller's request into a confined build of one stack (docs/builds.md#builds-with-a-token).
 * The operation's declaration lists the parameters that it may have, and the builder enforces the rest.
 */
import { type BuildRequest, parseBuildName } from '../../engine/builds/local-builds.ts'
import { STACK_NAME } from '../../lib/docker/names.ts'
import { refusal } from '../../lib/errors.ts'
import { compact, textAt } from '../../lib/json/json.ts'
import { type ApiCaller, checkMay } from '../../manager/model/access/access.ts'
import { checkGrants, hasGrant } from '../../manager/model/access/grants.ts'
import { includesStack } from '../../manager/model/access/stack-patterns.ts'
import { checkNamesStack } from '../../manager/model/stack-settings/settings.ts'
import { toConfinedImage } from '../../rules/builds/confined-images.ts'

const CPU_PERIOD_US = 100_000
/** The kernel takes no smaller share. */
const CPU_QUOTA_US_MIN = 1_000
const PROCESSES_MAX = 4_096

/** A build runs the caller's code and asks registries, so the caller must be able to do that anyway. */
export function checkMayBuild(caller: ApiCaller, stack: string): void {
  if (!STACK_NAME.test(stack)) throw refusal(`"${stack}" is not the name of a stack`)
  checkNamesStack(caller, stack, 'build the images')
  checkMay(caller, 'service:create')
  checkMay(caller, 'registry:read')
}

export function confineBuild(
  request: BuildRequest,
  caller: ApiCaller,
  stack: string,
  isForeign = false,
): BuildRequest {
  if (request.context instanceof URL)
    throw refusal('the context of this build cannot be a URL: send an archive')
  const network = textAt(request.hostConfig, 'NetworkMode')
  if (network === 'host' && isForeign)
    throw refusal(
      "this build uses an input of another token, so it cannot use the host's network",
      'permission-denied',
    )
  if (network === 'host') checkGrants(caller, ['host-network'], "build in the host's network")
  else if (!['', 'default', 'none'].includes(network))
    throw refusal(`this build cannot use the network ${network}: use default or none`)
  const { nanoCpus = 0, memoryBytes = 0 } = caller.quota ?? {}
  const cpuUs = Math.max(CPU_QUOTA_US_MIN, Math.floor((nanoCpus / 1e9) * CPU_PERIOD_US))
  const limits = compact({
    PidsLimit: PROCESSES_MAX,
    Memory: memoryBytes || undefined,
    MemorySwap: memoryBytes || undefined,
    CpuPeriod: nanoCpus > 0 ? CPU_PERIOD_US : undefined,
    CpuQuota: nanoCpus > 0 ? cpuUs : undefined,
  })
  return {
    ...request,
    names: request.names.map((name) => parseBuildName(toConfinedImage(name, stack))),
    removal: 'always',
    hostConfig: { ...request.hostConfig, ...limits },
    confinement: {
      stack,
      caller: caller.tokenId,
      // The builds of a scope must not count against a caller without one.
      hasStack: (other) => other === stack || includesStack(caller.stacks, other),
      hasHostNetwork: !isForeign && hasGrant(caller, 'host-network'),
    },
  }
}
