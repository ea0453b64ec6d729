/**
 * Simulates firewalld in a host's network namespace. It provides an abridged copy of firewalld
 * 1.3's ruleset for the default `public` zone, and a fake `firewall-cmd` that adds interfaces to
 * the `trusted` zone. The real firewalld needs D-Bus, and installing it would change this machine's
 * firewall.
 */
import { execFileSync } from 'node:child_process'
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const TABLE = `table inet firewalld
delete table inet firewalld
table inet firewalld {
  chain filter_IN_public { tcp dport 22 accept; }
  chain filter_IN_trusted { accept; }
  chain filter_FWD_public { }
  chain filter_FWD_trusted { accept; }
  chain filter_INPUT_ZONES { goto filter_IN_public; }
  chain filter_FORWARD_ZONES { goto filter_FWD_public; }
  chain filter_INPUT {
    type filter hook input priority filter + 10; policy accept;
    ct state established,related accept
    ct status dnat accept
    iifname "lo" accept
    ct state invalid drop
    jump filter_INPUT_ZONES
    reject with icmpx admin-prohibited
  }
  chain filter_FORWARD {
    type filter hook forward priority filter + 10; policy accept;
    ct state established,related accept
    ct status dnat accept
    iifname "lo" accept
    ct state invalid drop
    jump filter_FORWARD_ZONES
    reject with icmpx admin-prohibited
  }
}
`
/**
 * The fake `firewall-cmd`. It translates firewalld's `+` wildcard in interface names to the
 * nftables `*`.
 */
const PROGRAM = `#!/bin/sh
set -eu
[ "$1" != --permanent ] || exit 0
[ "$1" = --zone=trusted ]
links=\${2#--*-interface=}
for hook in INPUT:IN FORWARD:FWD; do
  chain="inet firewalld filter_\${hook%:*}_ZONES"
  rule="iifname \\"\${links%+}*\\" goto filter_\${hook#*:}_trusted"
  case $2 in
    --add-interface=*+) nft "insert rule $chain $rule" ;;
    --remove-interface=*+)
      handle=$(nft -a list chain $chain | grep -F "$rule" | sed 's/.* handle //')
      nft "delete rule $chain handle $handle"
      ;;
  esac
done
`

/**
 * Simulates firewalld on a host: loads its rules into the network namespace, and writes a fake
 * `firewall-cmd` to the `programs` directory. That directory must be in the keeper's PATH. The
 * `trusted` zone starts out empty, as in a fresh firewalld installation.
 */
export function startFirewalld(namespace: string, programs: string): void {
  writeFileSync(join(programs, 'firewall-cmd'), PROGRAM)
  chmodSync(join(programs, 'firewall-cmd'), 0o755)
  const argv = [`--net=/run/netns/${namespace}`, 'nft', '-f', '-']
  execFileSync('nsenter', argv, { input: TABLE })
}
