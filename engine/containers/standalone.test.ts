/**
 * Tests that starting a standalone container recreates missing resources on the host, such as a
 * network namespace that a reboot removed. A simple in-memory store stands in for containerd.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { type Container, emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { emptyTask } from '../../proto/gen/objects.ts'
import { emptyMount } from '../../proto/gen/specs.ts'
import { emptyStandaloneOptions } from '../../proto/gen/standalone.ts'
import { newHost } from '../../test/runtime-host.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import { specOf } from '../containerd/container-records.ts'
import { STARTED_LABEL } from '../containerd/labels.ts'
import type { MountHost } from '../containerd/spec/mounts.ts'
import { ContainerVolumes, type ContainerVolumesOptions } from '../volumes/volumes.ts'
import { type ContainerdOptions, ContainerdRuntime } from './containerd.ts'
import { ContainerdStandalone, type ContainerdStandaloneOptions } from './standalone.ts'

const NOWHERE = '/run/netns/tsswarm-test-that-does-not-exist'

test.each<[string, string, readonly string[], boolean]>([
  ['was just created', '/proc/self/ns/net', [], false],
  ['was created before a reboot', NOWHERE, [], true],
  ['ran before', '/proc/self/ns/net', [STARTED_LABEL], true],
])('a container that %s gets a new network: %s', async (_what, path, names, isRenewed) => {
  const namespaces = [{ type: 'network', path }]
  const spec = {
    ...emptyAny,
    value: Buffer.from(JSON.stringify({ mounts: [], linux: { namespaces } })),
  }
  const labels = new Map(names.map((name) => [name, 'x']))
  const container = { ...emptyContainer, spec, labels }
  const containers = { get: async () => ({ container }), update: async () => ({ container }) }
  let renewals = 0
  const attachment = { netnsPath: path, address: '', ownAddress: '', networks: [], resolvConf: '' }
  const standalone = new ContainerdStandalone({
    client: { containers } as unknown as ContainerdClient,
    host: newHost(),
    lifecycle: { settle: async () => undefined },
    volumes: { requireLocal: async () => undefined },
    processes: { start: async () => ({ containerId: '', pid: 1, hostPorts: [] }) },
    preparation: {
      renew: async () => {
        renewals += 1
        return attachment
      },
    },
    taskDirectory: '/nowhere',
  } as unknown as ContainerdStandaloneOptions)

  await standalone.start(emptyTask, emptyStandaloneOptions)
  expect(renewals > 0).toBe(isRenewed)
})

test('a missing AppArmor profile is loaded before the start', async () => {
  const network = { type: 'network', path: '/proc/self/ns/net' }
  const value = Buffer.from(JSON.stringify({ mounts: [], linux: { namespaces: [network] } }))
  const container = { ...emptyContainer, spec: { ...emptyAny, value } }
  const client = {
    containers: { get: async () => ({ container }) },
    tasks: { get: async () => ({ process: undefined }), list: async () => ({ tasks: [] }) },
    events: { subscribe: async function* () {} },
    close: () => undefined,
  } as unknown as ContainerdClient
  const options: ContainerdOptions = {
    host: newHost(),
    programs: { start: () => Promise.reject(new Error('no program runs')) },
    stateDirectory: '/nowhere',
    log: silentLog,
  }
  const ensure = () => Promise.reject(new Error('the profile is loaded'))
  const runtime = new ContainerdRuntime(options, client, {
    apparmor: { profile: 'x', warnings: [], ensure },
    mountHost: {} as MountHost,
  })

  const started = runtime.standalone.start(emptyTask, emptyStandaloneOptions)
  await expect(started).rejects.toThrow('the profile is loaded')
  await runtime.close()
})

test('missing bind sources are created on request, except for sockets', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-binds-'))
  const store = { mountFor: async () => undefined }
  const volumes = new ContainerVolumes({ store } as unknown as ContainerVolumesOptions)
  const mount = { ...emptyMount, type: 'bind', target: '/a', source: join(folder, 'a/b') } as const
  const other = { ...mount, target: '/c', source: join(folder, 'c') }
  const socket = { ...mount, target: '/d', source: join(folder, 'd.sock') }

  await volumes.open('t1', [
    ...[mount, socket].map((each) => ({ ...each, bindCreateSource: true })),
    other,
  ])
  const made = [mount, socket, other].map(({ source }) => existsSync(source))
  expect(made).toEqual([true, false, false])
  rmSync(folder, { recursive: true })
})

test('a stored bind mount loses the option rw when its container starts', async () => {
  const mounts = [{ destination: '/a', type: 'bind', source: '/s', options: ['rbind', 'rw'] }]
  const value = Buffer.from(JSON.stringify({ mounts, linux: { namespaces: [] } }))
  let container: Container = { ...emptyContainer, spec: { ...emptyAny, value } }
  const containers = {
    get: async () => ({ container }),
    update: async (request: { readonly container: Container }) => {
      container = request.container
    },
  }
  const standalone = new ContainerdStandalone({
    client: { containers },
    lifecycle: { settle: async () => undefined },
    volumes: { requireLocal: async () => undefined },
    processes: { start: async () => ({ containerId: '', pid: 1, hostPorts: [] }) },
  } as unknown as ContainerdStandaloneOptions)

  await standalone.start(emptyTask, emptyStandaloneOptions)

  expect(specOf(container).mounts).toMatchObject([{ options: ['rbind'] }])
})
