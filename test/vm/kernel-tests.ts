/**
 * Tests the daemon's network commands against a system's kernel and tools, in a virtual machine
 * without systemd. Two network namespaces are the nodes (`guest-host.ts`), and the machine's own
 * namespace is their LAN and their client. The tests build on each other, to save time.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { NetworkChange } from '../../engine/network/change.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { plugIn, setPluginRoutes, unplug } from '../../engine/network/commands/plugin-commands.ts'
import { readVirtualIps } from '../../engine/network/diagnosis/comparison.ts'
import { SANDBOX } from '../../engine/network/ingress.ts'
import { namespaceName, pathsName, segmentName } from '../../engine/network/names.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { readChains } from '../../node/host/ruleset.ts'
import type { ToldShield } from '../../node/host/stored-shield.ts'
import { runOrThrow } from '../../node/keeper/client/command-failure.ts'
import { formatLease, formatRemoval, formatRules } from '../../node/keeper/stand-in/diversion.ts'
import { emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyPluginEndpoint, emptyPluginLink } from '../../proto/gen/network-plugins.ts'
import type { Network } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, type NetworkSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { network } from '../build.ts'
import { DNS_PORT, type GuestHost, type Journal, openGuestHost } from './guest-host.ts'
import { BARE_INIT } from './images.ts'
import { bootMachine, type Machine } from './machine.ts'
import type { System } from './systems.ts'

/** The compiler demands every kind here, and the last test demands that each one has run. */
const KINDS: Readonly<Record<NetworkChange['kind'], true>> = {
  'set-gateway': true,
  'remove-gateway': true,
  'set-host-timeout': true,
  'add-link': true,
  'remove-link': true,
  'set-table': true,
  'set-firewall-rules': true,
  'flush-udp': true,
  'flush-backends': true,
  'add-segment': true,
  'set-up-segment': true,
  'remove-segment': true,
  'set-tunnel': true,
  'open-sandbox': true,
  'set-endpoints': true,
  'add-segment-link': true,
  'remove-segment-link': true,
  'set-mark': true,
  'add-lan-link': true,
  'remove-vlan': true,
}

/**
 * The daemon ignores the failure of some commands, so that it can remove what may be gone already.
 * These are the messages of such failures. Any other message means that a command is not supported.
 */
const HARMLESS =
  /Cannot find device|No such file or directory|File exists|0 flow entries|does a matching rule exist/

const HALF_CLOSED = '/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait'

/**
 * Each node has links with the names and the indexes that other software might leave on a host:
 * `eth0`, `eth1`, `vx0`, `br0`, 100 and 101. Docker's firewall drops what the second node forwards.
 * Bridged packets pass the firewall, as with Docker, and source addresses are checked as on RHEL.
 */
const SET_UP = `
ln -sf /proc/self/fd/0 /dev/stdin
modprobe br_netfilter
echo 1 >/proc/sys/net/ipv4/conf/default/rp_filter
ip link add lan type bridge
ip address add 198.18.0.254/24 dev lan
ip link set lan up
for n in 1 2; do
  ip netns add h$n
  ip link add h$n up master lan type veth peer name eth0 netns h$n
  ip -n h$n -batch - <<END
link set lo up
link set eth0 up
address add 198.18.0.$n/24 dev eth0
route add default via 198.18.0.254
link add vx0 index 100 type bridge
link add br0 index 101 type bridge
link add eth1 type bridge
END
done
ip link add link lan name lan.7 up type vlan id 7
ip address add 10.9.7.1/24 dev lan.7
ip netns exec h2 sh -c 'iptables -P FORWARD DROP; iptables -N DOCKER-USER; iptables -A FORWARD -j DOCKER-USER'
modprobe nf_conntrack
echo 600 | ip netns exec h2 tee ${HALF_CLOSED}
`

const NETWORKS = [
  newNetwork('ingress', 0, { ingress: true }),
  newNetwork('plain', 1, { ipv6: true }),
  newNetwork('secret', 2, { options: new Map([['encrypted', '']]) }),
] as const
const MACVLAN = newNetwork('lan', 7, {
  driver: 'macvlan',
  options: new Map([['parent', 'eth0.7']]),
})
const PORTS = [
  { ...emptyPortConfig, publishedPort: 8080, targetPort: 80 },
  { ...emptyPortConfig, publishedPort: 8081, targetPort: 80, preserveSource: true },
  { ...emptyPortConfig, publishedPort: 8082, targetPort: 80, address: '198.18.0.1' },
  { ...emptyPortConfig, publishedPort: 8053, targetPort: 53, protocol: 'udp' },
  { ...emptyPortConfig, publishedPort: 8054, targetPort: 54, protocol: 'sctp' },
  { ...emptyPortConfig, publishedPort: 8007, targetPort: 7 },
  { ...emptyPortConfig, publishedPort: 5432, targetPort: 5432, isPrivate: true },
] as const
/** A Bash script that talks to an echo server once a second, until the connection fails. */
const TALK = `exec 3<>/dev/tcp/$1/$2
echo >&3 && read <&3 && echo answered
while echo >&3 && read <&3; do sleep 1; done
`
/** The ids of two standalone containers. */
const CONTAINERS = ['a'.repeat(64), 'b'.repeat(64)] as const

/** The network has the subnet 10.9.N.0/24, and with IPv6 also fd09:N::/64. */
function newNetwork(id: string, n: number, spec: Partial<NetworkSpec>): Network {
  const ipam = [
    { ...emptyIpamConfig, subnet: `10.9.${n}.0/24`, gateway: `10.9.${n}.1` },
    { ...emptyIpamConfig, subnet: `fd09:${n}::/64`, gateway: `fd09:${n}::1` },
  ].slice(0, spec.ipv6 === true ? 2 : 1)
  return network({ id, spec, ipam, vni: 1_048_600 + n, mtu: 1_350, keyGeneration: 1 })
}

function listAddresses({ ipam }: Network, last: number): readonly string[] {
  return ipam.map(({ gateway }) => gateway.replace(/1$/, String(last)))
}

export function describeKernel(system: System): void {
  describe(`the network commands on ${system.name}`, () => {
    const journal: Journal = { changes: [], failures: [] }
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-kernel-'))
    let machine: Machine
    let first: GuestHost
    let second: GuestHost
    /** The tasks that accept connections. Each node has one task, named after the node. */
    let serving: readonly string[] = ['webh2']
    let lost: readonly string[] = []

    function listTables(): readonly NetworkTable[] {
      const tables = NETWORKS.map((each) => {
        const ports = each.id === 'ingress' ? PORTS : []
        const virtualIps = listAddresses(each, 200)
        const routed = each.id === 'ingress'
        const web = { ...emptyNetworkService, id: 'web', name: 'web', virtualIps, ports, routed }
        const endpoints = [first, second].flatMap(({ name, address, encryption }, at) => {
          const path = { nodeId: name, keys: encryption.describe().keys }
          const node = { ...emptyEndpoint, nodeAddr: address, path }
          const id = `web${name}`
          const addresses = listAddresses(each, 11 + at)
          return [
            { ...node, id: name, addresses: listAddresses(each, 101 + at) },
            {
              ...node,
              id,
              addresses,
              serviceId: 'web',
              serving: serving.includes(id),
              lost: lost.includes(id),
            },
          ]
        })
        return {
          network: each,
          endpoints: new Map(endpoints.map((endpoint) => [endpoint.id, endpoint])),
          services: new Map([[web.id, web]]),
        }
      })
      return [...tables, { network: MACVLAN, endpoints: new Map(), services: new Map() }]
    }

    /** Does what a node does when the managers send its networks. */
    async function tell({ name, network, encryption }: GuestHost): Promise<void> {
      const tables = listTables()
      await encryption.setTables(tables, name)
      await network.setTables(tables, name)
      await Promise.all(
        [...(network.ingressPorts ?? [])].map(([id, port]) => network.publish(id, [port])),
      )
      network.flushRemovedBackends()
    }

    /** Starts a web server that answers with `text`. */
    async function serve(namespace: string, text: string, port = 80): Promise<void> {
      await machine.sh(`mkdir /run/${text}; echo ${text} >/run/${text}/index.html
        ip netns exec ${namespace} busybox httpd -p ${port} -h /run/${text}`)
    }

    async function fetchFrom(namespace: string, host: string): Promise<string> {
      const wget = ['timeout', '20', 'busybox', 'wget', '-qO-', `http://${host}/`]
      const { stdout, stderr } = await machine.run([...inNamespace(namespace), ...wget])
      return (stdout || stderr).trim()
    }

    const taskOf = ({ hash, name }: GuestHost): string => namespaceName(hash, `web${name}`)

    beforeAll(async () => {
      const kernelArguments = [`init=${BARE_INIT}`]
      machine = await bootMachine({ system, kernelArguments, devices: ['-smp', '2'], prefix: [] })
      await machine.sh(SET_UP)
      const place = { machine, folder, journal }
      first = await openGuestHost({ name: 'h1', address: '198.18.0.1' }, place)
      second = await openGuestHost({ name: 'h2', address: '198.18.0.2' }, place)
    })

    afterAll(async () => {
      await machine?.stop()
      rmSync(folder, { recursive: true })
    })

    test('tasks join the ingress network, an overlay network and an encrypted network', async () => {
      const start = async (host: GuestHost, at: number): Promise<void> => {
        await host.encryption.setTables(listTables(), host.name)
        await host.network.setTables(listTables(), host.name)
        await Promise.all([
          host.network.redirectDns(DNS_PORT),
          host.network.redirectProbes(40_000),
          host.network.attach(
            `web${host.name}`,
            NETWORKS.map((each) => ({
              networkId: each.id,
              addresses: listAddresses(each, 11 + at).map(
                (address) => `${address}/${address.includes(':') ? 64 : 24}`,
              ),
            })),
          ),
        ])
        await serve(taskOf(host), `web${host.name}`)
      }
      await Promise.all([first, second].map(start))
      await Promise.all([first, second].map(tell))

      // Programs that pick their own address take the first link, so the order matters.
      const links = await machine.sh(`ip -n ${taskOf(first)} -json link show`)
      const byIndex = JSON.parse(links).toSorted(
        (a: { ifindex: number }, b: { ifindex: number }) => a.ifindex - b.ifindex,
      )
      expect(byIndex).toMatchObject(
        ['lo', 'eth0', 'eth1', 'eth2', 'eth3'].map((ifname) => ({ ifname })),
      )
    })

    // If both nodes start a handshake at the same time, WireGuard retries several seconds later.
    test('both nodes complete the WireGuard handshake', async () => {
      for (const { hash } of [first, second]) {
        const command = `ip netns exec ${pathsName(hash)} wg show all latest-handshakes`
        await expect.poll(() => machine.sh(command), { timeout: 120_000 }).toMatch(/\t[1-9]\d*$/m)
      }
    })

    test.each([
      ['an overlay network', '10.9.1.12'],
      ['an overlay network with IPv6', '[fd09:1::12]'],
      ['an encrypted network', '10.9.2.12'],
      ['a virtual IP', '10.9.1.200'],
      ['a virtual IPv6 address', '[fd09:1::200]'],
      ['a virtual IP of an encrypted network', '10.9.2.200'],
      ['a published port of its own node', '198.18.0.1:8080'],
    ])('a task reaches a task on another node through %s', async (_, host) => {
      expect(await fetchFrom(taskOf(first), host)).toBe('webh2')
    })

    test('a task reaches itself through its virtual IP', async () => {
      expect(await fetchFrom(taskOf(second), '10.9.1.200')).toBe('webh2')
    })

    test('a client reaches the published ports of each node', async () => {
      for (const host of [
        '198.18.0.1:8080',
        '198.18.0.2:8080',
        '198.18.0.2:8081',
        '198.18.0.1:8082',
      ])
        expect(await fetchFrom('', host), host).toBe('webh2')
      expect(await fetchFrom('', '198.18.0.1:8081')).toContain('refused')
    })

    test('a task reaches the resolver and the LAN', async () => {
      await serve(first.name, 'resolver', DNS_PORT)
      await machine.sh('busybox httpd -p 80 -h /run/resolver')

      expect(await fetchFrom(taskOf(first), '127.0.0.11:53')).toBe('resolver')
      expect(await fetchFrom(taskOf(second), '198.18.0.254')).toBe('resolver')
    })

    test("the shield closes the swarm's ports of both nodes, except to a granted task", async () => {
      const hosts = [first, second].map(({ name, address }) => {
        return [name, { id: name, addresses: [address], ports: [2377] }] as const
      })
      const told = { nodeId: first.name, shielded: new Map(hosts) }
      const targets = ['198.18.0.1:2377', '198.18.0.1:7950', '198.18.0.2:2377', '198.18.0.2:7950']
      for (const [at, target] of targets.entries())
        await serve(at < 2 ? first.name : second.name, `port${at}`, Number(target.split(':')[1]))
      const askWith = async (shield: ToldShield): Promise<readonly string[]> => {
        first.network.shield.set(shield)
        expect(await first.network.reconcile()).toEqual([])
        return Promise.all(targets.map((target) => fetchFrom(taskOf(first), target)))
      }

      expect(await askWith(told)).toEqual(targets.map(() => expect.stringContaining('refused')))
      const granted = { 'swarm-ports': ['webh1'], 'cloud-metadata': ['webh1'] }
      expect(await askWith({ ...told, granted })).toEqual(targets.map((_, at) => `port${at}`))
      await askWith({ nodeId: first.name })
    })

    test('a stand-in gets the queries for the resolver only while it has a lease', async () => {
      const diversion = { address: first.network.gateway, keeperPort: DNS_PORT, ownPort: 5_354 }
      const askAfter = async (command: string): Promise<string> => {
        await runOrThrow(first.commands, ['nft', command])
        return fetchFrom(taskOf(first), '127.0.0.11:53')
      }
      await serve(first.name, 'stand-in', diversion.ownPort)

      expect(await askAfter(formatRules(diversion))).toBe('resolver')
      const lease = formatLease(diversion, 'all')
      // A slow machine may let the lease run out before the request.
      await expect.poll(() => askAfter(lease)).toBe('stand-in')
      expect(await askAfter(formatLease(diversion, 'answers'))).toBe('resolver')
      expect(await askAfter(formatRemoval(diversion))).toBe('resolver')
    })

    test('containers use the default network and a VLAN, and leave an overlay network', async () => {
      const [one, other] = CONTAINERS
      const settings = { macAddress: '02:00:00:00:00:07', linkLocalAddresses: ['169.254.1.7'] }
      const [{ namespace }, neighbour] = await Promise.all([
        first.network.attach(one, [{ networkId: 'lan', addresses: ['10.9.7.7/24'], settings }]),
        first.network.attach(other, [{ networkId: 'plain', addresses: ['10.9.1.7/24'], settings }]),
      ])
      expect(await fetchFrom(namespace, '10.9.7.1')).toBe('resolver')

      await serve(neighbour.namespace, 'neighbour')
      await Promise.all([
        first.network.change(one, [{ networkId: 'lan', addresses: [] }], true),
        first.network.change(other, [], true),
      ])
      expect(await machine.sh(`ip -n ${neighbour.namespace} address`)).not.toContain('10.9.1.7')
      await machine.sh(
        `ip -n ${namespace} route add ${neighbour.address} via ${first.network.gateway}`,
      )
      expect(await fetchFrom(namespace, neighbour.address)).toBe('neighbour')
    })

    test("a plugin's link moves into a container with its routes, and back", async () => {
      const routes = [{ destination: '10.8.0.0/16', nextHop: '10.9.8.2' }]
      const link = {
        ...emptyPluginLink,
        source: 'plug0',
        name: 'eth0',
        gateways: ['10.9.8.1'],
        routes,
      }
      const addresses = ['10.9.8.7/24', 'fd09:8::7/64']
      const endpoint = { ...emptyPluginEndpoint, addresses, macAddress: '02:00:00:00:00:08' }
      // The link's own subnet stands in for the link to the host.
      const task = {
        taskId: 't',
        address: '10.9.8.7',
        gateway: '10.9.8.3',
        mtu: 1_500,
        isConfined: false,
        networks: [],
      }
      await machine.sh('ip netns add plugged; ip link add plug1 up type veth peer name plug0')

      for (const { argv, input } of [
        ...plugIn('plugged', endpoint, link, []),
        ...setPluginRoutes('plugged', task, [link], link),
      ])
        await machine.run(argv, input)
      expect(await machine.sh('ip -n plugged route')).toMatch(/default via 10.9.8.1 .*10.8.0.0/s)

      for (const { argv } of unplug('plugged', link, 1)) await machine.run(argv)
      await machine.sh('ip netns delete plugged; ip link delete plug0')
    })

    test('the daemon reads back what it has set up, also after a restart', async () => {
      const before = journal.changes.length
      await first.network.repair()
      expect(journal.changes.slice(before)).toEqual([])

      const restarted = await openGuestHost(first, { machine, folder, journal })
      await restarted.encryption.adopt()

      expect(restarted.encryption.describe().keys).toEqual(first.encryption.describe().keys)
      // A restarted daemon writes rules and routes again, but it keeps every link.
      const kinds = new Set(journal.changes.slice(before).map(({ kind }) => kind))
      expect(kinds).toEqual(new Set(['set-table', 'set-host-timeout', 'open-sandbox']))

      // The later tests go on with the first daemon, whose ports the second one did not know.
      await first.network.repair()
      expect(await fetchFrom('', '198.18.0.1:8080')).toBe('webh2')
    })

    test('`doctor` can read the virtual IPs and the rules of another firewall', async () => {
      const segment = inNamespace(segmentName(first.hash, 'plain'))
      const table = await machine.run([...segment, 'nft', 'list', 'table', 'inet', 'tsswarm'])
      const ruleset = await second.commands.run(['nft', '--json', '--terse', 'list', 'ruleset'])

      expect(Object.fromEntries(readVirtualIps(table.stdout))).toEqual({
        '10.9.1.200': ['10.9.1.12'],
        'fd09:1::200': ['fd09:1::12'],
      })
      expect(readChains(ruleset.stdout, () => false)).toContainEqual(
        expect.objectContaining({ name: 'FORWARD', hook: 'forward', policy: 'drop' }),
      )
    })

    test('UDP flows to removed tasks are flushed, and their virtual IP refuses', async () => {
      const conntrack = `ip netns exec ${segmentName(first.hash, 'plain')} conntrack`
      const flow =
        '-I -p udp -t 900 --sport 999 --dport 53 --reply-port-src 53 --reply-port-dst 999'
      await machine.sh(`${conntrack} ${flow} -s 10.9.1.11 -d 10.9.1.200 -r 10.9.1.12 -q 10.9.1.11
        ${conntrack} ${flow} -s fd09:1::11 -d fd09:1::200 -r fd09:1::12 -q fd09:1::11`)
      const listFlows = (): Promise<string> =>
        machine.sh(`${conntrack} -L -p udp -f ipv4; ${conntrack} -L -p udp -f ipv6`)
      expect((await listFlows()).split('\n')).toHaveLength(2)

      serving = []
      await tell(first)

      await expect.poll(listFlows, { interval: 1_000, timeout: 60_000 }).toBe('')
      expect(await fetchFrom(taskOf(first), '10.9.1.200')).toContain('refused')
    })

    test('a UDP flow that began while its port had no task is flushed', async () => {
      const conntrack = `ip netns exec ${namespaceName(first.hash, SANDBOX)} conntrack`
      await machine.sh(
        `${conntrack} -I -p udp -t 900 --sport 999 --dport 8053 -s 198.18.0.254 -d ${first.network.findLinkAddress(SANDBOX)}`,
      )

      serving = ['webh2']
      await tell(first)

      expect(await machine.sh(`${conntrack} -L -p udp`)).toBe('')
    })

    test('half-closed connections last for hours, unless the host has its own timeout', async () => {
      const read = (namespace: string): Promise<string> =>
        machine.sh(`ip netns exec ${namespace} cat ${HALF_CLOSED}`)
      const { name, hash } = first

      for (const namespace of [name, namespaceName(hash, SANDBOX), segmentName(hash, 'plain')])
        expect(await read(namespace), namespace).toBe('10800')
      expect(await read(second.name)).toBe('600')
    })

    test('connections to a lost task are reset', async () => {
      const clients = [
        ...['10.9.1.12', '10.9.1.200', 'fd09:1::200', '10.9.2.200'].map(
          (address) => `ip netns exec ${taskOf(first)} bash /run/talk ${address} 7`,
        ),
        'bash /run/talk 198.18.0.1 8007',
      ]
      await machine.run(['tee', '/run/talk'], TALK)
      await machine.sh(`exec </dev/null >>/run/talked 2>&1
        ip netns exec ${taskOf(second)} busybox nc -ll -p 7 -e cat &
        until ip netns exec ${taskOf(second)} ss -ltn | grep -q ':7 '; do sleep 0.2; done
        ${clients.join(' &\n')} &`)
      const untilAllSay = (text: string): Promise<void> =>
        expect
          .poll(() => machine.sh('cat /run/talked'), { interval: 500, timeout: 120_000 })
          .toMatch(new RegExp(`(${text}.*){${clients.length}}`, 's'))
      await untilAllSay('answered')

      serving = []
      lost = ['webh2']
      await tell(first)

      await untilAllSay('reset by peer')
    })

    test('nodes that leave remove all of their links, namespaces and rules', async () => {
      await first.network.retain(new Set())
      for (const { name, network, encryption } of [first, second]) {
        await network.remove()
        await encryption.remove()
        const left = `ip netns exec ${name} sh -c 'nft list tables; iptables -S; ip -brief address'`
        expect(await machine.sh(left)).not.toMatch(/tsswarm|ts\w+\+|eth0\.7|\/32/)
      }
      expect(await machine.sh('ls /run/netns')).toBe('h1\nh2')
    })

    test('every kind of change has run, and the tools knew every command', () => {
      expect(new Set(journal.changes.map(({ kind }) => kind))).toEqual(new Set(Object.keys(KINDS)))
      expect(journal.failures.filter((failure) => !HARMLESS.test(failure))).toEqual([])
    })
  })
}
