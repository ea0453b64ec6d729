/** Tests every rule for the container options that depend on the host. */
import { expect, test } from 'vitest'
import {
  type ContainerSpec,
  emptyContainerSpec,
  emptyDnsConfig,
  emptyNetworkAttachment,
  emptyTaskSpec,
} from '../../proto/gen/specs.ts'
import { checkHostOptions } from './validate-container.ts'

const host = [{ ...emptyNetworkAttachment, target: 'host' }]
const front = [{ ...emptyNetworkAttachment, target: 'front' }]

function check(part: Partial<ContainerSpec>, networks: typeof host | [] = []): void {
  checkHostOptions({ ...emptyContainerSpec, ...part }, { ...emptyTaskSpec, networks })
}

test.each<[string, Partial<ContainerSpec>]>([
  ['a host', { hosts: ['10.0.0.1 db db.lan', '::1\tsix'] }],
  [
    'a resolver',
    { dns: { ...emptyDnsConfig, nameservers: ['1.1.1.1', 'fd00::1'], options: ['a:1'] } },
  ],
  [
    'sysctls',
    {
      sysctls: new Map([
        ['net.core.somaxconn', '1024'],
        ['kernel.shmmax', '1'],
      ]),
    },
  ],
  [
    'limits',
    {
      ulimits: [
        { name: 'nofile', soft: 5, hard: -1 },
        { name: 'core', soft: 0, hard: 0 },
      ],
    },
  ],
  ['a score', { oomScoreAdj: -1_000 }],
  ['a seccomp profile', { seccompProfile: '{"defaultAction":"SCMP_ACT_LOG"}' }],
])('accepts %s', (_name, part) => {
  expect(() => check(part)).not.toThrow()
})

test.each<[string, Partial<ContainerSpec>, string]>([
  ['a host without an address', { hosts: ['db 10.0.0.1'] }, 'Hosts: "db 10.0.0.1" is not an IP'],
  ['a host without a name', { hosts: ['10.0.0.1'] }, 'ContainerSpec.Hosts'],
  ['two lines', { hosts: ['10.0.0.1 a\n10.0.0.2 b'] }, 'ContainerSpec.Hosts'],
  [
    'a name of a resolver',
    { dns: { ...emptyDnsConfig, nameservers: ['a'] } },
    'invalid IP address: a',
  ],
  ['two lines of domains', { dns: { ...emptyDnsConfig, search: ['a\nnameserver b'] } }, 'one line'],
  ['two words', { groups: ['a b'] }, '"a b" is not one word'],
  [
    'a sysctl of the host',
    { sysctls: new Map([['vm.swappiness', '1']]) },
    'not in a separate kernel',
  ],
  ['an unknown limit', { ulimits: [{ name: 'as', soft: 1, hard: 1 }] }, 'invalid ulimit type: as'],
  [
    'soft above hard',
    { ulimits: [{ name: 'core', soft: -1, hard: 1 }] },
    'less than or equal to hard',
  ],
  [
    'a limit twice',
    {
      ulimits: [
        { name: 'core', soft: 1, hard: 1 },
        { name: 'core', soft: 2, hard: 2 },
      ],
    },
    'core is given twice',
  ],
  [
    'a negative limit',
    { ulimits: [{ name: 'core', soft: -2, hard: 1 }] },
    '-2 is not a valid limit',
  ],
  ['a bad seccomp profile', { seccompProfile: '{}' }, 'Seccomp.Profile.defaultAction: must be'],
  [
    'a large seccomp profile',
    { seccompProfile: ' '.repeat(65_537) },
    'Privileges.Seccomp.Profile: 65537 bytes exceed the limit of 65536',
  ],
  ['an unknown reach', { reach: ['metrics'] }, 'use swarm-ports or cloud-metadata'],
  ['a large score', { oomScoreAdj: 1_001 }, 'range for oom score adj is [-1000, 1000]'],
])('refuses %s', (_name, part, message) => {
  expect(() => check(part)).toThrow(message)
})

test('network sysctls are for containers with a network of their own', () => {
  const sysctls = new Map([['net.core.somaxconn', '1']])

  expect(() => check({ sysctls }, host)).toThrow('not allowed in host network namespace')
  expect(() => check({ sysctls }, front)).not.toThrow()
})

test('shared memory sysctls are refused in the host IPC namespace', () => {
  const sysctls = new Map([['kernel.shmmax', '1']])

  expect(() => check({ sysctls, ipcHost: true })).toThrow('not allowed in host ipc namespace')
})
