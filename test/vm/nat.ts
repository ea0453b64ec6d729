/**
 * Puts bare hosts behind NAT routers, on an internet of their own. Its addresses are those for
 * documentation, and no packet leaves it.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { type Net, netnsOf } from '../../deploy/quickstart/hosts.ts'
import type { BareHosts, Name } from '../e2e/machine-hosts.ts'
import { firstLine, ip, outputIn } from '../e2e/namespaces.ts'

/** Passes frames between two TAP devices after a delay, because not every kernel has netem. */
const CABLE = `
import collections, fcntl, os, select, struct, sys, time
def tap(name):
    fd = os.open('/dev/net/tun', os.O_RDWR)
    fcntl.ioctl(fd, 0x400454ca, struct.pack('16sH', name.encode(), 0x1002))
    return fd
ends, queue = [tap('wan'), tap(sys.argv[1])], collections.deque()
print('ready', flush=True)
while True:
    for fd in select.select(ends, [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
        queue.append((time.monotonic() + float(sys.argv[2]), ends[fd == ends[0]], os.read(fd, 2048)))
    while queue and queue[0][0] <= time.monotonic():
        try: os.write(*queue.popleft()[1:])
        except OSError: pass
`

/** Makes the devices `wan` and `end` in a namespace. They last as long as the returned process. */
export async function layCable(netns: string, end: string, delayMs: number): Promise<ChildProcess> {
  const python = ['python3', '-c', CABLE, end, String(delayMs / 1_000)]
  const cable = spawn('ip', ['netns', 'exec', netns, ...python], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  await firstLine(cable)
  return cable
}

/** A home router chooses random ports, and lets only SSH in. */
export type Gateway = 'one-to-one' | 'home'

/** Returns the processes of the cables, which the caller must end. */
export async function putBehindNat(
  hosts: BareHosts,
  net: Net,
  gateways: readonly (readonly [Name, Gateway])[],
  roundTripMs: number,
): Promise<readonly ChildProcess[]> {
  const internet = netnsOf(net, 'net')
  const batch = (netns: string, ...lines: readonly string[]): void => {
    for (const line of lines) ip('-n', netns, ...line.split(' '))
  }
  batch(netnsOf(net, 'h-computer'), 'address add 203.0.113.100/24 dev eth0')
  const cables: ChildProcess[] = []
  for (const [at, [name, gateway]] of gateways.entries()) {
    const [nat, outer] = [netnsOf(net, `nat-${name}`), `203.0.113.${at + 1}`]
    // Hosts in different clouds can have the same private address.
    const inner = `172.31.0.${gateway === 'home' ? 10 + at : 5}`
    ip('netns', 'add', nat)
    // A round trip passes two cables twice.
    cables.push(await layCable(nat, `c-${name}`, roundTripMs / 4))
    batch(internet, `link set h-${name} netns ${nat}`)
    batch(
      nat,
      ...[
        `link set c-${name} netns ${internet}`,
        `address add ${outer}/24 dev wan`,
        'link set wan up',
      ],
      ...[`address add 172.31.0.1/24 dev h-${name}`, `link set h-${name} up`],
    )
    batch(internet, `link set c-${name} master br0 up`)
    batch(
      netnsOf(net, `h-${name}`),
      ...[
        'address flush dev eth0',
        `address add ${inner}/24 dev eth0`,
        'route add default via 172.31.0.1',
      ],
    )
    const [inward, outward] = gateway === 'home' ? ['tcp dport 22', 'fully-random'] : ['', '']
    const rules = `table ip nat {
      chain in { type nat hook prerouting priority dstnat; iifname wan ${inward} dnat to ${inner}; }
      chain out { type nat hook postrouting priority srcnat; oifname wan snat to ${outer} ${outward}; }
    }`
    outputIn(nat, 'sh', '-ec', 'echo 1 >/proc/sys/net/ipv4/ip_forward; nft "$0"', rules)
  }
  const lines = gateways.map(([name], at) => `203.0.113.${at + 1} ${name}.example.com`)
  const script = `echo '127.0.0.1 localhost\n${lines.join('\n')}' >/etc/hosts`
  for (const [name] of gateways) hosts.runOn(name, script)
  await hosts.runScript(
    `${script}; ssh-keyscan -t ed25519 $(grep -o '[a-e].example.com' /etc/hosts) >~/.ssh/known_hosts`,
  )
  return cables
}
