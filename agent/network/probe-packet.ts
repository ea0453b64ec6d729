/**
 * Defines the packet with which nodes probe each other, and the firewall rules that answer it.
 * `reachability.ts` schedules the probes.
 *
 * A probe is a UDP datagram, and its answer is an ICMP error from the remote kernel. The answer
 * therefore comes even if the remote daemon is stopped or busy. The rules use an unusual error, so
 * that the sender can tell them apart from a closed port and from a firewall that rejects packets.
 * IPv6 has no such error, so only IPv4 probes get an answer from the rules.
 */
import { formatChain } from './nft-table.ts'

/**
 * Probes to this UDP port test whether a host is up. It is normally closed, so the kernel answers.
 * Raft uses the same port number over TCP, so firewall administrators already know it.
 */
export const HOST_PROBE_PORT = 7_946

const UDP_HEADER_BYTES = 8
const VXLAN_HEADER_BYTES = 8
const ETHERNET_HEADER_BYTES = 14
const VXLAN_FLAGS = 0x08

/**
 * A valid VXLAN packet with an empty Ethernet frame, for the unused network id 0. Real traffic is
 * always longer, so the rules recognize a probe by its length.
 */
export const PROBE: Uint8Array = new Uint8Array(VXLAN_HEADER_BYTES + ETHERNET_HEADER_BYTES).fill(
  VXLAN_FLAGS,
  0,
  1,
)
/** The value of a probe's UDP length field. */
export const PROBE_UDP_LENGTH: number = UDP_HEADER_BYTES + PROBE.length

/** The error code that a socket reports when the rules answer its probe. */
export const ANSWER_CODE = 'ENOPROTOOPT'

/**
 * Formats the nftables chain that answers probes. It runs after the chains of other firewalls, so
 * that a probe gets no answer if they drop VXLAN packets.
 */
export function formatProbeAnswers(vxlanPort: number): string {
  // Match the first four bytes too, because another program might use port 7946.
  const probe = `udp length ${PROBE_UDP_LENGTH} @th,64,32 ${VXLAN_FLAGS * 2 ** 24}`
  const answer = (port: number): string =>
    `udp dport ${port} ${probe} reject with icmp type prot-unreachable`
  return formatChain('probes', [
    'type filter hook input priority 1000; policy accept;',
    ...[vxlanPort, HOST_PROBE_PORT].map(answer),
  ])
}
