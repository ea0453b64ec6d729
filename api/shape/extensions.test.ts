/** Ties the declared types of the extensions of specs to the shapes that read and write them. */
import { expect, test } from 'vitest'
import type { Extensions, SpecExtensions } from '../../rules/docker/extensions.ts'
import { serviceSpec } from './service-spec.ts'
import { toJson } from './shape.ts'
import { clusterSpec } from './specs.ts'

/** The compiler demands a value for each declared field. */
type Full<T> = { readonly [K in keyof T]-?: Full<NonNullable<T[K]>> }

const SECOND = 1e9
const NETWORK: Full<Extensions['attachment']> = { Addresses: ['10.0.0.9'] }
const SPEC: Full<Omit<SpecExtensions, 'Volumes'>> & Pick<SpecExtensions, 'Volumes'> = {
  Schedule: {
    Cron: '0 3 * * *',
    Timezone: 'Europe/Berlin',
    Overlap: 'allow',
    Deadline: SECOND,
    Timeout: SECOND,
  },
  DisruptionBudget: { MaxUnavailable: 2 },
  Dependencies: [{ Service: 'db', Condition: 'healthy', Restart: true, Optional: true }],
  Volumes: [{ Source: 'data', External: true, Settings: { Standbys: 1, Backup: false } }],
  EndpointSpec: {
    Ports: [{ PreserveSource: true, Private: true, Address: '10.0.0.1', Interface: 'eth1' }],
  },
  TaskTemplate: {
    ContainerSpec: {
      Privileged: true,
      Devices: [{ PathOnHost: '/dev/a', PathInContainer: '/dev/b', CgroupPermissions: 'r' }],
      ShmSize: 1024,
      PidMode: 'host',
      IpcMode: 'host',
      Reach: ['metadata'],
      StorageOpt: { size: '1073741824' },
    },
    Resources: { CpusetCpus: '0' },
    RestartPolicy: { MaxDelay: SECOND, RestartsServers: true },
    Placement: {
      Strategy: 'binpack',
      Rebalance: true,
      Affinities: [{ Service: 'db', Anti: true }],
    },
    Disconnect: { LostAfter: SECOND, StopAfter: SECOND, Keep: 'original' },
  },
}

test("the shape of a service's spec keeps each declared extension", () => {
  const spec = {
    ...SPEC,
    TaskTemplate: { ...SPEC.TaskTemplate, Networks: [{ Target: 'back', ...NETWORK }] },
  }

  expect(toJson(serviceSpec, serviceSpec.read(spec, ''))).toMatchObject(spec)
})

test("the shape of the swarm's spec keeps each declared extension", () => {
  const spec: Full<Extensions['swarm']>['Spec'] = { WaitForVolumes: true, EncryptNetworks: true }

  expect(toJson(clusterSpec, clusterSpec.read(spec, ''))).toMatchObject(spec)
})
