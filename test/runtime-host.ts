/**
 * A stub of the container runtime's host interface, for tests that need only one or two of its
 * functions. The test provides those functions; all others fail.
 */

import type { Host } from '../engine/runtime/host.ts'
import { SwarmError } from '../lib/errors.ts'
import { emptyRouterStatus } from '../proto/gen/objects.ts'

const refuse = async (): Promise<never> => {
  throw new SwarmError('unimplemented', 'the test gave the host no such call')
}

export function newHost(calls: Partial<Host> = {}): Host {
  return {
    facts: {
      containerdAddress: 'unix:///nowhere',
      runtimeRoot: '/nowhere/runc',
      runtimeProgram: undefined,
      logDirectory: '/nowhere/logs',
      snapshotter: 'overlayfs',
      cgroupDriver: 'cgroupfs',
      cgroupParent: '/tsswarm/test',
      mtu: 1_500,
      bridge: { subnet: '172.28.0.0/20', gateway: '172.28.0.1' },
      routes: [],
      hasWireGuard: false,
      warnings: [],
      networkWarning: '',
    },
    diagnosis: {
      compareNetworks: refuse,
      testFeatures: refuse,
      listBarriers: refuse,
      readFaults: () => ({ lostPaths: [], nameServers: [] }),
      describeContainerd: () => ({ pid: 0, socket: '' }),
      openProbe: refuse,
    },
    plugins: NO_PLUGINS,
    renewContainerd: () => Promise.resolve(),
    openLogs: refuse,
    closeLogs: refuse,
    attachNetwork: refuse,
    setNetworks: refuse,
    setBridges: refuse,
    findAddress: () => undefined,
    listAddresses: () => [],
    findLinkAddress: () => undefined,
    changeNetwork: refuse,
    watchNetworks: () => undefined,
    describePaths: () => ({ keys: [], warnings: [] }),
    listClosedPorts: () => [],
    describeRouter: () => emptyRouterStatus,
    leaveRouting: () => Promise.resolve(),
    endRouting: () => Promise.resolve(),
    followRouteUsage: async function* () {},
    probeRoutes: async () => [],
    readSiteRoutes: () => Promise.resolve([]),
    detachNetwork: refuse,
    checkPorts: refuse,
    openPorts: refuse,
    closePorts: refuse,
    run: refuse,
    ...calls,
  }
}

export const NO_PLUGINS: Host['plugins'] = {
  available: [],
  listWarnings: () => [],
  createNetwork: () => Promise.reject(new SwarmError('not-found', 'this host has no plugins')),
  removeNetworks: async () => undefined,
  lease: async () => [],
  join: async () => undefined,
  release: async () => undefined,
}
