/**
 * Wraps the backend for a caller with limited rights, so that HTTP routes need no checks of their
 * own. The wrapper enforces the rights in three ways:
 * - It filters reads down to what the caller is allowed to see.
 * - It has the leader check each write to the cluster state
 *   (`../../manager/requests/restricted-write.ts`).
 * - It checks operations on this node's own containers, networks, volumes and images.
 */

import { ignoreRefusal } from '../../lib/errors.ts'
import {
  type ApiCaller,
  checkAdmin,
  checkMay,
  checkUnscoped,
  isScoped,
  may,
  maySeeValues,
} from '../../manager/model/access/access.ts'
import { checkGrants, listVolumeGrants, mayRunImagesOf } from '../../manager/model/access/grants.ts'
import { asOwner } from '../../manager/model/following/owner.ts'
import { getPasswordData } from '../../manager/model/logins/rights.ts'
import { checkBackupListing } from '../../manager/requests/restricted-volumes.ts'
import { mayRead, scopeDelivery, scopeView } from '../../manager/requests/scoped-view.ts'
import type { Backend, LogsSubject } from '../backend.ts'
import { foreseeRefusal } from '../stacks/foreseen-refusal.ts'
import { newPlanContext } from '../stacks/plan-context.ts'
import { foreseeData } from '../stacks/preview-data.ts'
import { checkCopiedLogs, isOfCopiedStack } from './copied-stacks.ts'
import { hideValues } from './hidden-values.ts'

/** The kinds of requests that can add an entry to the history of a service or stack, now or later. */
const AUTHORED = /^(?:service|stack|branch|secret|config)/

/** Returns the backend for an administrator with a token, whom histories name as the author. */
export function signBackend(backend: Backend, caller: ApiCaller): Backend {
  return override(backend, {
    write: (body) => backend.write(AUTHORED.test(body.kind) ? asOwner(caller, body) : body),
  })
}

/**
 * `countStream` is called for each new connection to a node, and throws if the caller has too many.
 * It returns the function to call when the connection ends.
 */
export function scopeBackend(
  backend: Backend,
  caller: ApiCaller,
  countStream: () => () => void,
): Backend {
  const findWholeView = async () =>
    backend.local().isManager ? backend.read('stale').catch(ignoreRefusal) : undefined
  return override(backend, {
    read: async (consistency) => scopeView(await backend.read(consistency), caller),
    write: (body) => backend.write(asOwner(caller, body)),
    foreseeRefusal: async (body, wallMs) => {
      const view = await backend.read('stale')
      const identity = { tokenId: caller.tokenId, narrowedTo: caller.narrowedTo }
      return backend.runPlan(() =>
        foreseeRefusal(view, { identity, body }, newPlanContext(view, wallMs)),
      )
    },
    foreseeData: async (request, wallMs) => {
      const view = await backend.read('stale')
      return backend.runPlan(() => foreseeData(view, caller, request, newPlanContext(view, wallMs)))
    },
    watch: (onDeliveries) =>
      backend.watch((deliveries, view) =>
        onDeliveries(
          deliveries.map((delivery) => scopeDelivery(delivery, caller)),
          scopeView(view, caller),
        ),
      ),
    logs: ({ search, ...request }) => {
      if (search === undefined) return backend.logs(request)
      // Only the nodes know the labels of removed tasks, so they check the scope.
      const scoped = search.kept && {
        ...search.kept,
        scopeStacks: caller.stacks,
        scopeLabels: caller.labels,
        dataFrom: caller.grants.flatMap((grant) => /^data-from=(.+)/.exec(grant)?.[1] ?? []),
      }
      const kept = may(caller, 'service:read') ? scoped : undefined
      return backend.logs({ ...request, search: { ...search, kept } })
    },
    listContainers: () => backend.listContainers().filter((task) => mayRead(caller, 'tasks', task)),
    listNetworks: () => backend.listNetworks().filter((each) => mayRead(caller, 'networks', each)),
    openContainer: async (nodeId) => {
      const release = countStream()
      const stream = await backend.openContainer(nodeId).catch((error: unknown) => {
        release()
        throw error
      })
      if (stream.signal.aborted) release()
      stream.signal.addEventListener('abort', release, { once: true })
      const close = (): void => {
        release()
        stream.close()
      }
      return override(stream, { close })
    },
    listBackups: async (request) => {
      const view = await backend.read('linearizable')
      checkBackupListing(view, caller, request.name, request.destination)
      const release = countStream()
      return backend.listBackups(request).finally(release)
    },
    askHelper: async (spec) => {
      checkAdmin(caller, 'run a credential helper on the managers')
      return backend.askHelper(spec)
    },
    readPassword: async (name) => getPasswordData(await backend.read('linearizable'), caller, name),
    metrics: () => {
      // The metrics contain the names of all services, so a caller that is limited to some stacks
      // is not allowed to read the metrics.
      checkUnscoped(caller, 'read metrics')
      return backend.metrics()
    },
    ...((isScoped(caller) || !maySeeValues(caller)) && {
      hideValues: async (text: string) => {
        const view = await findWholeView()
        const isShown = maySeeValues(caller) && !(view && isOfCopiedStack(view, caller, text))
        return isShown ? text : hideValues(text, view)
      },
      checkLogs: async (subject: LogsSubject) => {
        const view = await findWholeView()
        if (view !== undefined) checkCopiedLogs(view, caller, subject)
      },
    }),
    ...scopeHost(backend, caller),
  })
}

/**
 * Adds permission checks to the backend's operations on this node's own containers, networks,
 * volumes and images.
 */
function scopeHost(backend: Backend, caller: ApiCaller): Partial<Backend> {
  const { standalone, networks, volumes, images } = backend
  const listIf = <T>(permission: 'container:read' | 'network:read', list: () => readonly T[]) =>
    !isScoped(caller) && may(caller, permission) ? list : () => []
  const checkHostNetwork = (): void =>
    checkGrants(caller, ['host-network'], 'create a network on a single node')
  return {
    standalone: override(standalone, {
      list: listIf('container:read', () => standalone.list()),
      listNetworks: listIf('network:read', () => standalone.listNetworks()),
      createNetwork: async (spec) => {
        checkHostNetwork()
        return standalone.createNetwork(spec)
      },
    }),
    networks: override(networks, {
      list: listIf('network:read', () => networks.list()),
      create: (wanted) => {
        checkHostNetwork()
        return networks.create(wanted)
      },
    }),
    volumes: override(volumes, {
      list: async () => (may(caller, 'volume:read') ? volumes.list() : []),
      listStored: async () => (may(caller, 'volume:read') && (await volumes.listStored?.())) || [],
      create: async (wanted) => {
        checkGrants(caller, listVolumeGrants(wanted.options), `create volume ${wanted.name}`)
        return volumes.create(wanted)
      },
    }),
    // Check the permissions for importing and saving images here. The routes for these two
    // operations also serve other operations that need fewer permissions, so the routes' own checks
    // are not enough.
    images: override(images, {
      // The managers may not know this image, so its digest would be enough to run it.
      resolveOwn: async (image) => {
        const own = await images.resolveOwn(image)
        return own?.stack && !mayRunImagesOf(caller, own.stack) ? undefined : own
      },
      import: async (...call) => {
        checkMay(caller, 'image:update')
        return images.import(...call)
      },
      save: async (...call) => {
        checkMay(caller, 'image:create')
        return images.save(...call)
      },
    }),
  }
}

export function override<T extends object>(target: T, replacements: Partial<T>): T {
  return new Proxy(target, {
    get: (_target, name) => {
      if (Object.hasOwn(replacements, name)) return Reflect.get(replacements, name)
      const member: unknown = Reflect.get(target, name)
      // Bind methods to the original object, so that they can still access its private fields.
      return typeof member === 'function' ? member.bind(target) : member
    },
  })
}
