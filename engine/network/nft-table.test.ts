/** Tests the layout of the nftables tables that a node generates. */
import { expect, test } from 'vitest'
import { NONE_CLOSED } from './blocked-forwarding.ts'
import { newSandboxTable } from './ingress.ts'
import { planNetwork } from './plan.ts'
import { newSegmentTable } from './segment-table.ts'
import { newTaskTable } from './task-table.ts'

const { hostTable } = planNetwork({
  hash: 'abc1234',
  pool: '172.28.0.0/20',
  dnsPort: undefined,
  vxlanPort: 4_789,
  links: [],
  ports: [],
  segments: [],
  virtualIps: new Map(),
  ingressPorts: undefined,
  droppingFirewalls: [],
  closedLinks: NONE_CLOSED,
})
const backends = ['10.0.0.2']

/** Returns the priorities and rules of the base chains for a type and hook, such as `nat output`. */
function listBaseChains(text: string, hook: string): readonly (readonly [number, string])[] {
  const pattern = `type ${hook.replace(' ', ' hook ')} priority (\\S+); policy accept;\n *(.*)\n  }`
  return [...text.matchAll(new RegExp(pattern, 'g'))].map(([, priority, rules = '']) => [
    Number(priority),
    rules,
  ])
}

test.each([
  [
    'the host',
    hostTable,
    ['nat prerouting', 'nat output', 'nat postrouting', 'filter forward', 'filter input'],
  ],
  [
    'a network',
    newSegmentTable([{ address: '10.0.0.9', backends }], ['10.0.0.1']),
    ['nat prerouting', 'nat postrouting'],
  ],
  [
    'the ingress sandbox',
    newSandboxTable([{ protocol: 'tcp', publishedPort: 8_080, targetPort: 80, backends }]),
    ['nat prerouting', 'nat postrouting', 'filter forward'],
  ],
  [
    'a task',
    newTaskTable('172.28.0.1', {
      taskId: 't1',
      address: '172.28.0.2',
      mtu: 1_500,
      isConfined: false,
      networks: [{ networkId: 'n1', place: 0, addresses: ['10.0.1.2/24'] }],
    }),
    ['nat output', 'nat prerouting'],
  ],
])(
  'the table of %s hooks its rules twice, to catch packets missed while it is replaced',
  (_, { text }, hooks) => {
    for (const hook of hooks) {
      const chains = listBaseChains(text, hook)
      const [priority = Number.NaN, rules = ''] = chains[0] ?? []
      expect(rules, hook).toMatch(/^jump /)
      expect(chains, hook).toEqual([
        [priority, rules],
        [priority + 1, rules],
      ])
    }
  },
)
