/**
 * Simulates firewalld in a host's network namespace. It provides a shortened copy of the ruleset of
 * firewalld 1.3 with the default zone `public`, and a fake `firewall-cmd` that puts interfaces into
 * the zone `trusted`. The real firewalld needs D-Bus, and installing it would change this machine's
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
 * The fake `firewall-cmd`. It converts the wildcard in interface names from firewalld's `+` to the
 * `*` of nftables.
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
 * Simulates firewalld on a host: loads its firewall rules into the network namespace, and writes a
 * simulated `firewall-cmd` into the folder `programs`. This folder must be in the keeper's PATH.
 * The zone `trusted` has no interfaces, as after the first start of firewalld.
 */
export function startFirewalld(namespace: string, programs: string): void {
  writeFileSync(join(programs, 'firewall-cmd'), PROGRAM)
  chmodSync(join(programs, 'firewall-cmd'), 0o755)
  const argv = [`--net=/run/netns/${namespace}`, 'nft', '-f', '-']
  execFileSync('nsenter', argv, { input: TABLE })
}
