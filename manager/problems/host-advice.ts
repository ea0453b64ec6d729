/**
 * Words the problems of a host's firewall, disk and containerd. `doctor` uses the same words on a
 * worker, which has no list of problems.
 */
import type {
  Barrier,
  DiskSpace,
  SilentRuntime,
  Traffic,
} from '../../proto/gen/container-streams.ts'

export type Advice = { readonly message: string; readonly fix: string }

const FREE_BYTES_MIN: number = 1024 ** 3
const FREE_RATIO_MIN = 0.05
export const DISK_FIX =
  "remove what is not needed there, such as unused images with 'tsswarm image prune --all' on that host, or put the state directory on a larger disk"

const DROPPED: Readonly<Record<Traffic, string>> = {
  tunnel: 'overlay network packets from other nodes',
  raft: 'Raft connections from other managers',
  names: 'DNS queries from tasks to their host',
  outgoing: 'outgoing traffic from tasks',
  published: 'traffic to published ports',
}

export function adviseOnBarrier(barrier: Barrier): Advice {
  const { family, table, chain, traffic, links, port } = barrier
  const message = `chain ${chain} of table ${family} ${table} drops ${DROPPED[traffic]}`
  const protocol = traffic === 'tunnel' ? 'udp' : traffic === 'raft' ? 'tcp' : undefined
  if (table === 'firewalld') {
    const what = protocol
      ? `--add-port=${port}/${protocol}`
      : `--zone=trusted --add-interface=${links.replace('*', '+')}`
    return { message, fix: `permit it: firewall-cmd --permanent ${what}; firewall-cmd --reload` }
  }
  // The shell removes the outer quotes, and nft needs the inner ones for a name with a wildcard.
  const match = protocol
    ? `${protocol} dport ${port}`
    : `${traffic === 'published' ? 'oifname' : 'iifname'} '"${links}"'`
  const fix = `let it through there: nft insert rule ${family} ${table} ${chain} ${match} accept; to make this permanent, also add the rule to the firewall that manages this table`
  return { message, fix }
}

/** Returns undefined if the disk has enough room. */
export function adviseOnDisk(disk: DiskSpace): Advice | undefined {
  const { stateDirectory, freeBytes, totalBytes, freeInodes, totalInodes } = disk
  if (freeBytes < FREE_BYTES_MIN || freeBytes < totalBytes * FREE_RATIO_MIN)
    return {
      message: `the disk of ${stateDirectory} is nearly full: ${formatFree(disk)}`,
      fix: DISK_FIX,
    }
  if (freeInodes >= totalInodes * FREE_RATIO_MIN) return undefined
  const message = `the file system of ${stateDirectory} only has room for ${freeInodes} more files`
  return { message, fix: DISK_FIX }
}

export function adviseOnRuntime({ pid, socket }: SilentRuntime): Advice {
  return {
    message: 'containerd does not answer: the daemon runs, but it cannot start or stop containers',
    fix:
      pid > 1
        ? `end it on that node: kill -KILL ${pid}; the node starts a new one, and containers keep running`
        : `if the containerd at ${socket} is your own, restart it: systemctl restart containerd; otherwise read containerd.log in the state directory`,
  }
}

export function formatFree({ freeBytes }: DiskSpace): string {
  return `${(freeBytes / 1024 ** 3).toFixed(1)} GiB free`
}
