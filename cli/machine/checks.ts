/**
 * Decides from a host's facts (`facts.ts`) whether it can become a node, and with which address.
 * Each problem names its fix. `port-checks.ts` judges the paths between the hosts.
 */
import { BlockList, isIPv4 } from 'node:net'
import { formatBytes } from '../../lib/amount.ts'
import { NTP_FIX } from '../../lib/clock.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import { ADVISED_BYTES, BASE_BYTES } from '../../rules/host/memory.ts'
import type { Architecture } from '../release/archive.ts'
import type { Facts } from './facts.ts'

const KERNEL_MIN = [5, 10] as const
const GLIBC_MIN = [2, 28] as const
const FREE_BYTES_MIN = 2 ** 30
const CLOCK_ERROR_MS_MAX = 10_000
const ARCHITECTURES: Readonly<Record<string, Architecture>> = { x86_64: 'x64', aarch64: 'arm64' }
/** The interfaces of containers and virtual machines. Other hosts cannot reach their addresses. */
const LOCAL_DEVICE = /^(?:lo$|docker|br-|veth|virbr|cni|podman|lx[cd]br|ts[0-9a-f])/

export type Problem = { readonly host: string; readonly cause: string; readonly fix: string }
type Finding = Omit<Problem, 'host'>

export type Candidate = {
  readonly name: string
  readonly facts: Facts
  /** The host's own address of the SSH connection. */
  readonly serverIp: string
  /** The address that SSH has called, if it is known. Behind NAT, it differs. */
  readonly calledIp?: string | undefined
}

export type Plan = {
  /** The nodes that the swarm has already. */
  readonly nodes: readonly Json[]
  /** The ports between nodes, such as `2377/tcp`. */
  readonly ports: readonly string[]
  /** The value of `--advertise-addr`. */
  readonly network: string | undefined
}

/** Returns the host's node, if the host is a member of the swarm with these nodes. */
export function findOwnNode({ info }: Facts, nodes: readonly Json[]): Json {
  return nodes.find((node) => textAt(node, 'ID') === textAt(info, 'Swarm', 'NodeID'))
}

export function findArchitecture({
  processor,
}: Pick<Facts, 'processor'>): Architecture | undefined {
  return ARCHITECTURES[processor]
}

/** Returns what keeps the hosts from joining. Hosts that are members already have no problems. */
export function judgeHosts(hosts: readonly Candidate[], plan: Plan): readonly Problem[] {
  return hosts.flatMap((host, index) => {
    const { name, facts } = host
    if (findOwnNode(facts, plan.nodes) !== undefined) return []
    const findings =
      facts.system === 'Linux'
        ? [
            ...judgeSystem(facts),
            ...judgeClock(facts),
            ...judgeDisks(facts),
            ...judgeMemory(facts),
            ...judgeOccupants(facts, plan),
            ...judgeName(facts, hosts.slice(0, index), plan),
            ...judgeAddress(host, plan),
          ]
        : [{ cause: `it runs ${facts.system}`, fix: 'use a host with Linux' }]
    return findings.map((finding) => ({ host: name, ...finding }))
  })
}

export function* judgeSystem(facts: Facts): Generator<Finding> {
  const otherSystem = 'install a current Debian, Ubuntu, Fedora or Rocky Linux'
  if (findArchitecture(facts) === undefined)
    yield { cause: `its processor is ${facts.processor}`, fix: 'use a 64-bit x86 or ARM system' }
  if (!isAtLeast(facts.kernel, KERNEL_MIN))
    yield {
      cause: `it runs Linux ${facts.kernel}`,
      fix: `upgrade the kernel to ${KERNEL_MIN.join('.')} or later`,
    }
  if (!isAtLeast(facts.glibc, GLIBC_MIN))
    yield { cause: `it lacks glibc ${GLIBC_MIN.join('.')} or later`, fix: otherSystem }
  if (!facts.hasSystemd)
    yield { cause: 'it does not run systemd', fix: `${otherSystem}, or install tsswarm by hand` }
  for (const program of facts.missingPrograms)
    yield { cause: `it has no ${program}`, fix: `install the package ${program}` }
}

export function isAtLeast(
  version: string,
  [majorMin, minorMin]: readonly [number, number],
): boolean {
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10))
  return major > majorMin || (major === majorMin && minor >= minorMin)
}

function* judgeClock({ clockAheadMs }: Facts): Generator<Finding> {
  if (Math.abs(clockAheadMs) <= CLOCK_ERROR_MS_MAX) return
  const seconds = Math.round(Math.abs(clockAheadMs) / 1_000)
  yield {
    cause: `its clock is ${seconds} s ${clockAheadMs > 0 ? 'ahead of' : 'behind'} this computer's`,
    fix: `correct this computer's clock, or enable NTP on the host: ${NTP_FIX}`,
  }
}

export function* judgeDisks({ disks }: Facts): Generator<Finding> {
  for (const { folder, freeBytes } of disks)
    if (freeBytes < FREE_BYTES_MIN)
      yield {
        cause: `only ${formatBytes(freeBytes)} are free for ${folder}`,
        fix: `delete files or enlarge the disk, until ${formatBytes(FREE_BYTES_MIN)} are free`,
      }
}

function* judgeMemory({ memory }: Facts): Generator<Finding> {
  if (memory.bytes >= BASE_BYTES) return
  const { cause, fix } = describeMemory(memory)
  yield {
    cause: `${cause}, and Linux and tsswarm alone need about ${formatBytes(BASE_BYTES)}`,
    fix,
  }
}

/** Returns the warning for a host that can be a node, but has little memory left for its work. */
export function listMemoryWarnings({ memory }: Facts): readonly string[] {
  if (memory.bytes >= ADVISED_BYTES) return []
  const { cause, fix } = describeMemory(memory)
  return [`WARNING: ${cause}, so the kernel may kill containers during a backup or a build: ${fix}`]
}

function describeMemory({ bytes, isLimited }: Facts['memory']): Finding {
  const amount = `only ${formatBytes(bytes)} of memory`
  return isLimited
    ? { cause: `its cgroup allows ${amount}`, fix: 'raise that limit to 1 GB or more' }
    : { cause: `it has ${amount}`, fix: 'give it 1 GB or more' }
}

/** Looks for another swarm, and for other programs on the swarm's ports. */
function* judgeOccupants(facts: Facts, { ports }: Plan): Generator<Finding> {
  const state = textAt(facts.info, 'Swarm', 'LocalNodeState')
  const leave = "run 'tsswarm leave --force' on the host, which ends its tasks"
  if (state === 'locked')
    yield { cause: 'it is a locked manager', fix: "run 'tsswarm swarm unlock' on the host" }
  else if (state === 'error') yield { cause: 'it is a clone of a node', fix: leave }
  else if (state === 'pending')
    yield {
      cause: 'it is still joining or restoring a swarm',
      fix: `run this command again in a minute. To give that swarm up, ${leave}`,
    }
  else if (state !== '' && state !== 'inactive')
    yield {
      cause: 'it belongs to another swarm, or was removed from this one',
      fix: `choose the context of its swarm, or ${leave}`,
    }
  else if (state === '' && facts.hasIdentity)
    yield {
      cause: 'it has the data of a node in /var/lib/tsswarm, but no daemon answers',
      fix: "run 'systemctl start tsswarm' on the host, or move that folder away",
    }
  else if (facts.isInDockerSwarm)
    yield {
      cause: 'it belongs to a Docker swarm, which uses the same ports',
      fix: "move its stacks and volumes to other hosts with 'tsswarm migrate', and then run 'docker swarm leave' on it",
    }
  else
    for (const port of ports.filter((each) => facts.usedPorts.includes(each)))
      yield {
        cause: `another program uses port ${port}`,
        fix: `find it with 'ss -lnp --${port.slice(-3)} sport = :${Number.parseInt(port, 10)}', and stop it`,
      }
}

function* judgeName(
  { hostname }: Facts,
  earlier: readonly Candidate[],
  { nodes }: Plan,
): Generator<Finding> {
  const rename = "rename the host with 'hostnamectl set-hostname NAME'"
  const twin = earlier.find(({ facts }) => facts.hostname === hostname)
  if (twin !== undefined)
    yield {
      cause: `its name ${hostname} is also the name of ${twin.name}`,
      fix: `list each host once, or ${rename}`,
    }
  else if (nodes.some((node) => textAt(node, 'Description', 'Hostname') === hostname))
    yield {
      cause: `the swarm has another node with the name ${hostname}`,
      fix: `${rename}, or remove the old node with 'tsswarm machine rm ${hostname}'`,
    }
}

function* judgeAddress(host: Candidate, { network }: Plan): Generator<Finding> {
  if (chooseAddress(host, network) !== undefined) return
  const all = host.facts.addresses.map(({ device, ip }) => `${ip} on ${device}`).join(', ')
  yield all === ''
    ? { cause: 'it has no IPv4 address', fix: 'give it one, or install tsswarm by hand' }
    : {
        cause: `${network === undefined ? 'it is unclear which address other nodes can reach' : `it has no address that matches ${network}`} (it has ${all})`,
        fix: 'name the interface or the subnet between the nodes with --advertise-addr',
      }
}

/**
 * Returns the address at which other nodes reach the host. Without a `network`, it is the address
 * at which SSH has reached the host, or else the host's only address.
 */
export function chooseAddress(
  { facts, serverIp, calledIp }: Candidate,
  network: string | undefined,
): string | undefined {
  if (network === 'public' && !facts.addresses.some(({ device }) => device === network))
    return calledIp
  if (network !== undefined)
    return facts.addresses.find(({ device, ip }) => device === network || isIn(ip, network))?.ip
  if (isIPv4(serverIp) && !serverIp.startsWith('127.')) return serverIp
  const [only, second] = facts.addresses.filter(({ device }) => !LOCAL_DEVICE.test(device))
  return second === undefined ? only?.ip : undefined
}

function isIn(ip: string, subnet: string): boolean {
  const [base = '', length = '32'] = subnet.split('/')
  if (!isIPv4(base) || !/^(?:[12]?\d|3[0-2])$/.test(length)) return false
  const list = new BlockList()
  list.addSubnet(base, Number(length))
  return list.check(ip)
}

/** Returns the problems as the lines of an error. */
export function formatProblems(problems: readonly Problem[]): string {
  return problems.map(({ host, cause, fix }) => `${host}: ${cause}\n  Fix: ${fix}`).join('\n')
}
