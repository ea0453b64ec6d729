/**
 * A grant is an extra permission of an API user (docs/access.md). It lets the user's containers use
 * something that is normally off limits, such as a host path or another stack's secret. A grant has
 * the form `NAME` or `NAME=VALUE`. This file determines which grants a container spec requires.
 */

import { findReference } from '../../../lib/docker/image-reference.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { STACK_NAME } from '../../../lib/docker/names.ts'
import {
  findLenderName,
  isLinkless,
  NO_NETWORK,
  toLenderTarget,
} from '../../../lib/docker/network-options.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { Mount, NetworkSpec, TaskSpec } from '../../../proto/gen/specs.ts'
import { API_SOCKET } from '../../../rules/api-socket.ts'
import { findConfinedStack } from '../../../rules/builds/confined-images.ts'
import { isServerDriver } from '../../../rules/log-driver.ts'
import { REACHABLE } from '../../../rules/swarm-ports.ts'
import { driverOf, SHARE_TYPES } from '../../../rules/volume-options.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { owns } from '../claims/owner.ts'
import { CLAIMS } from '../claims/table.ts'
import { isKeptMount, isOfKeptSource } from '../mounts/kept-volumes.ts'
import { HOST_NETWORK } from '../networks.ts'
import { listReferences, REFERENCE_TABLES } from '../references.ts'
import { listDataGrants } from '../stack-settings/preview-data.ts'
import { listStackServices } from '../stacks.ts'
import { listRemovedCopies } from '../volumes/copies.ts'
import { findVolume } from '../volumes/homes.ts'
import { type ApiCaller, isInScope, isScoped, newDenial } from './access.ts'
import { findVolumeOwner, listOwners } from './ownership.ts'
import {
  findPatternStart,
  findStackOfName,
  includesStack,
  listStacksOfName,
} from './stack-patterns.ts'

const PLAIN_GRANTS = [
  ...['privileged', 'unconfined', 'host-namespaces', 'host-network', 'api-socket'],
  ...['remote-volumes', 'log-server', 'oom-protection', 'open'],
  ...REACHABLE,
]
/**
 * These permissions take an optional argument, as in `host-path=/data`. Without one, they are
 * unlimited.
 */
const VALUE_GRANTS = [
  'host-path',
  'device',
  'capability',
  'git-server',
  'service',
  'secret',
  'config',
  'network',
  'volume',
  'data-from',
  'images-from',
]
/**
 * Matches the permissions that name an object, such as `secret=db`. Only these can end with `*`.
 * In a host path, `*` could match a symlink that leads anywhere on the host.
 */
const NAME_GRANTS = /^(?:service|secret|config|network|volume|data-from|images-from)=/

const API_SOCKETS = ['/var/run/docker.sock', '/run/docker.sock', API_SOCKET]
/** The options with which mount(8) or its helpers open a file or device of the host. */
const HOST_FILE_OPTION = /^\s*"?(?:offset|sizelimit|encryption|verity|u?helper|cred)/i
const READ_ONLY = ':ro'
const TEMPLATE = '{{'

/** Throws SwarmError `invalid-argument` if the text is not a grant. */
export function checkGrant(grant: string): void {
  const [name = '', value] = grant.split(/=(.*)/s)
  const refuse = (reason: string): never => {
    throw new SwarmError('invalid-argument', `invalid grant "${grant}": ${reason}`)
  }
  if (!PLAIN_GRANTS.includes(name) && !VALUE_GRANTS.includes(name))
    refuse(`use ${[...PLAIN_GRANTS, ...VALUE_GRANTS.map((each) => `${each}=…`)].join(', ')}`)
  if (name === 'data-from' && !STACK_NAME.test(value ?? '')) refuse('name one stack')
  if (value === undefined) return
  if (PLAIN_GRANTS.includes(name)) refuse(`${name} takes no value`)
  if (value === '') refuse('the value is empty')
  if (name === 'images-from' && !STACK_NAME.test(findPatternStart(value) ?? value))
    refuse('name a stack, or a pattern such as shop-pr-*')
  if (name === 'host-path' && (!value.startsWith('/') || value.includes('*')))
    refuse('name one absolute path')
  if (name === 'capability' && !/^(?:CAP_[A-Z_]+|ALL)$/.test(value))
    refuse('write a capability like CAP_NET_ADMIN')
}

/**
 * Returns whether the caller has the grant (extra permission) `needed` or a broader one. For
 * example, `host-path` covers `host-path=/data`.
 */
export function hasGrant({ isAdmin, grants }: ApiCaller, needed: string): boolean {
  return (
    isAdmin ||
    grants.some(
      (grant) =>
        grant === needed ||
        (grant === 'privileged' && !NAME_GRANTS.test(needed)) ||
        (needed.startsWith(`${grant}=`) && !grant.includes('=')) ||
        (grant.startsWith('host-path=') && needed === grant + READ_ONLY) ||
        (NAME_GRANTS.test(grant) && grant.endsWith('*') && needed.startsWith(grant.slice(0, -1))),
    )
  )
}

/** Throws SwarmError `permission-denied`, listing the missing grants, if the caller lacks any. */
export function checkGrants(caller: ApiCaller, needed: readonly string[], action: string): void {
  const missing = [...new Set(needed)].filter((grant) => !hasGrant(caller, grant))
  if (missing.length === 0) return
  const flags = missing.map((grant) => `--grant ${grant}`).join(' ')
  throw newDenial(caller, `may not ${action}: this needs a token with ${flags}`)
}

/**
 * Returns the grants (extra permissions) that an API user needs in order to run code in a container
 * with this spec.
 */
export function listNeededGrants(
  view: View,
  caller: ApiCaller,
  task: TaskSpec | undefined,
): readonly string[] {
  if (task === undefined) return []
  return [
    ...listHostGrants(task),
    ...listDataGrants(view, task),
    ...task.networks.flatMap(({ target }) => listAttachmentGrants(view, caller, target)),
    ...(isScoped(caller) ? listForeignGrants(view, caller, task) : []),
  ]
}

function listHostGrants({ container, logDriver }: TaskSpec): readonly string[] {
  if (container === undefined) return []
  const { seccompUnconfined, seccompProfile, apparmorDisabled, selinux } = container
  const isUnconfined =
    seccompUnconfined || seccompProfile !== '' || apparmorDisabled || selinux !== undefined
  return [
    ...(container.privileged ? ['privileged'] : []),
    ...(isUnconfined ? ['unconfined'] : []),
    ...(container.pidHost || container.ipcHost ? ['host-namespaces'] : []),
    // When memory runs out, the kernel would kill other containers and the host's programs first.
    ...(container.oomScoreAdj < 0 ? ['oom-protection'] : []),
    // A log driver that sends logs to a server requires an extra permission. The driver runs as
    // root on the node, and its options can point it at any server and any file.
    ...(isServerDriver(logDriver?.name ?? '') ? ['log-server'] : []),
    // Whoever could deploy or enter the service before an upgrade still can.
    ...(container.inheritsReach ? [] : container.reach),
    ...container.capabilityAdd.map((name) => `capability=${name}`),
    ...container.devices.map(({ pathOnHost }) => `device=${pathOnHost}`),
    ...container.mounts.flatMap(listMountGrants),
  ]
}

function listMountGrants(mount: Mount): readonly string[] {
  if (mount.type !== 'bind') return listVolumeGrants(mount.volumeOptions)
  if (API_SOCKETS.includes(mount.source)) return ['api-socket']
  const isReadOnly = mount.readOnly && !mount.readOnlyNonRecursive
  // The permission `host-path=/data` allows one path, and `host-path=/data:ro` allows it read-only.
  // Two kinds of path need plain `host-path`, which allows every path:
  // - A path that contains a template, because its real value is not known yet.
  // - A path that ends in `:ro`, which could be mistaken for the read-only suffix.
  if (mount.source.includes(TEMPLATE) || mount.source.endsWith(READ_ONLY)) return ['host-path']
  return [`host-path=${mount.source}${isReadOnly ? READ_ONLY : ''}`]
}

/**
 * Returns the grants (extra permissions) that a caller needs to use a volume with these driver
 * options. The options are arguments of mount(8).
 */
export function listVolumeGrants(options: ReadonlyMap<string, string>): readonly string[] {
  if (options.size === 0) return []
  // A plugin runs as root, and its options can name any folder.
  if (driverOf(options) !== 'local') return ['host-path']
  const { type = '', device = '', o = '' } = Object.fromEntries(options)
  if (`${type}${device}${o}`.includes(TEMPLATE) || device.endsWith(READ_ONLY)) return ['host-path']
  const flags = o.split(',')
  if (flags.every((flag) => ['bind', 'rbind', 'ro', 'rw'].includes(flag)) && o.includes('bind'))
    return [`host-path=${device}`]
  // With options such as `bind` or `move`, mount(8) ignores the file system type and mounts a host
  // path. Such a volume therefore needs the `host-path` permission, even if its type is `nfs`.
  const isRemote = SHARE_TYPES.includes(type) && !/bind|move|remount|loop|x-/i.test(o)
  const opensFile = flags.some((flag) => HOST_FILE_OPTION.test(flag))
  return isRemote && !opensFile ? ['remote-volumes'] : ['host-path']
}

/**
 * Returns the grants (extra permissions) that a caller needs to use a network. The ingress network
 * and all non-overlay networks require `host-network`, because they give access to the hosts'
 * networks or ports.
 */
export function listNetworkGrants(spec: NetworkSpec | undefined): readonly string[] {
  return spec?.driver === 'overlay' && !spec.ingress ? [] : ['host-network']
}

function listAttachmentGrants(view: View, caller: ApiCaller, target: string): readonly string[] {
  if (target === HOST_NETWORK) return ['host-network']
  if (target === NO_NETWORK) return []
  const lender = findLenderName(target)
  if (lender !== undefined) return listLenderGrants(view, caller, lender)
  const { spec } = view.networks.get(target) ?? {}
  const byName = `network=${spec?.annotations?.name ?? target}`
  if (hasGrant(caller, byName)) return []
  const isOwn = isInScope(caller, spec?.annotations?.labels) && listNetworkGrants(spec).length === 0
  return isOwn ? [] : [byName]
}

/** A borrower reaches all networks of its lender. A lender that is missing is checked when it comes. */
function listLenderGrants(view: View, caller: ApiCaller, name: string): readonly string[] {
  return [...view.services.by('name', nameKey(name))].flatMap(({ spec }) => [
    ...(isInScope(caller, spec?.annotations?.labels) ? [] : [`network=${toLenderTarget(name)}`]),
    ...(spec?.task?.networks ?? []).flatMap(({ target }) =>
      isLinkless(target) ? [] : listAttachmentGrants(view, caller, target),
    ),
  ])
}

/**
 * Finds the spec's secrets, configs, volumes and image that are outside the API user's own stacks. Returns
 * the grant (extra permission) that the user needs for each of them.
 */
function listForeignGrants(view: View, caller: ApiCaller, task: TaskSpec): readonly string[] {
  const files = (['secret', 'config'] as const).flatMap((kind) =>
    listReferences({ task }, kind).flatMap(({ id, name }) => {
      const { annotations } = view[REFERENCE_TABLES[kind]].get(id)?.spec ?? {}
      return isInScope(caller, annotations?.labels) ? [] : [`${kind}=${annotations?.name ?? name}`]
    }),
  )
  const findStack = newForeignStackFinder(view, caller)
  const isLeftBehind = (source: string): boolean => {
    const [fixed = '', template] = source.split(TEMPLATE)
    const names =
      template === undefined ? [fixed] : [...view.volumes.list()].map(({ name }) => name)
    return names.some((name) => {
      const volume = name.startsWith(fixed) ? findVolume(view, name) : undefined
      if (volume === undefined) return false
      const owner =
        listRemovedCopies(volume).length > 0 ? volume.labels : findVolumeOwner(view, name)
      return owner !== undefined && !isInScope(caller, owner)
    })
  }
  // A volume stays with its stack if a stack with a longer name comes later.
  const isOwned = (source: string): boolean =>
    includesStack(caller.stacks, findVolumeOwner(view, source)?.get(STACK_LABEL) ?? '')
  const volumes = (task.container?.mounts ?? [])
    .filter(({ type, source }) => type === 'volume' && source !== '' && !isOwned(source))
    .filter((mount) => !isKeptMount(mount) || !isKeptInScope(view, caller, mount.source))
    .filter(({ source }) => !isOwnName(view, caller, source, findStack) || isLeftBehind(source))
    .map(({ source }) => `volume=${source}`)
  return [...files, ...volumes, ...listImageGrants(view, caller, task.container?.image ?? '')]
}

/** Returns the grants that the caller needs to run an image, which may be built for another stack. */
export function listImageGrants(view: View, caller: ApiCaller, image: string): readonly string[] {
  const reference = isScoped(caller) ? findReference(image) : undefined
  if (reference === undefined) return []
  const claims = CLAIMS.images(view, reference)
  const isAllowed = claims.some((each) => owns(caller, each) || mayRunImagesOf(caller, each.stack))
  return [findConfinedStack(reference), isAllowed ? undefined : claims[0]?.stack].flatMap(
    (stack) => (stack === undefined || mayRunImagesOf(caller, stack) ? [] : `images-from=${stack}`),
  )
}

export function mayRunImagesOf(caller: ApiCaller, stack: string): boolean {
  return (
    !isScoped(caller) ||
    includesStack(caller.stacks, stack) ||
    hasGrant(caller, `images-from=${stack}`)
  )
}

/** The managers have chosen such a name, so it may lack the prefix of a stack. */
function isKeptInScope(view: View, caller: ApiCaller, source: string): boolean {
  const volumes = [...view.volumes.list()].filter(({ name }) => isOfKeptSource(name, source))
  return volumes.length > 0 && volumes.every(({ labels }) => isInScope(caller, labels))
}

/**
 * Returns whether a name belongs to one of the caller's stacks. Docker clients prefix the names of
 * a stack's objects with `<stack>_`. The managers store only volumes that have a home, so only
 * this prefix tells the stack of every volume.
 */
export function isOwnName(
  view: View,
  caller: ApiCaller,
  name: string,
  findStack: (name: string) => string | undefined = newForeignStackFinder(view, caller),
): boolean {
  return listStacksOfName(caller.stacks, name).length > 0 && findStack(name) === undefined
}

/**
 * Returns a function that checks if an object's name starts with `<stack>_` for a stack that the
 * API user cannot access. It returns that stack, or undefined if there is none.
 *
 * The user's own stack wins if its name is the longer prefix. For example, the owner of `shop_eu`
 * can use `shop_eu_data` even if the stack `shop` exists.
 */
export function newForeignStackFinder(
  view: View,
  caller: ApiCaller,
): (name: string) => string | undefined {
  let stacks: ReadonlyMap<string, string> | undefined
  const listClaims = CLAIMS.prefixes(view)
  return (name) => {
    const ownLength = listStacksOfName(caller.stacks, name)[0]?.length ?? 0
    const claim = listClaims(name, ownLength).find((each) => !owns(caller, each))
    if (claim !== undefined) return claim.stack
    stacks ??= listReservedStacks(view, caller)
    const [fixed = '', template] = name.toLowerCase().split(TEMPLATE)
    for (const [entry, stack] of stacks) {
      const found = findStackOfName(entry, fixed)
      if (found !== undefined && found.length > ownLength) return stack
      if (found !== undefined || template === undefined) continue
      // The template could complete the prefix.
      const start = findPatternStart(entry)
      const mayMatch =
        start === undefined
          ? entry.length > ownLength && entry.startsWith(fixed)
          : start.startsWith(fixed) || fixed.startsWith(start)
      if (mayMatch) return stack
    }
    return undefined
  }
}

/**
 * Returns the stacks and patterns of other tokens, by their lowercase forms. A token reserves the
 * names of its stacks before their first deployment.
 */
function listReservedStacks(view: View, caller: ApiCaller): ReadonlyMap<string, string> {
  const isOwn = (stack: string): boolean =>
    includesStack(caller.stacks, stack) ||
    (caller.labels.size > 0 &&
      listStackServices(view, stack).some(({ spec }) =>
        isInScope(caller, spec?.annotations?.labels),
      ))
  const tokens = [...(caller.labels.size > 0 ? listOwners(view) : view.tokens.list())]
  const reserved = [...new Set(tokens.flatMap(({ stacks }) => stacks))].filter(
    (each) => !isOwn(each),
  )
  return new Map(reserved.map((stack) => [stack.toLowerCase(), stack]))
}
