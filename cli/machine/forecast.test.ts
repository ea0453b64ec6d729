/** Tests which missing features `machine add` foresees on the usual systems. */
import { expect, test } from 'vitest'
import { parseFacts } from './facts.ts'
import { forecastGaps } from './forecast.ts'

const KERNEL = 'module:wireguard,module:fuse,module:vxlan'
const TOOLS = 'haproxy 3.0,keepalived,restic,rsync,btrfs,qemu-storage-daemon 10.0,wg'

test.each([
  ['ubuntu 24.04', 'apt-get,module:btrfs', []],
  ['ubuntu 22.04', 'apt-get,module:btrfs', [/routes.*older than 2.6/, /mirrors.*older than 7.2/]],
  ['ubuntu 22.04', 'apt-get,module:btrfs,haproxy 2.8', [/mirrors/]],
  ['debian 12', 'apt-get,module:btrfs,haproxy 2.4', [/routes/]],
  [
    'rocky 9.7',
    'dnf',
    [/mirrors.*without FUSE/, /snapshots.*no btrfs: install/, /backups.*epel-release/],
  ],
  ['rocky 9.7', 'dnf,epel', [/mirrors/, /no btrfs/]],
  ['fedora 44', 'dnf', [/no btrfs.*mirror instead/]],
  ['fedora 44', 'dnf,module:btrfs', []],
  ['arch ', `module:btrfs,${TOOLS}`, [/Git.*install it yourself/]],
])('%s with %s lacks %s', (distribution, has, gaps) => {
  const lines = `${KERNEL},${has}`.split(',').map((each) => `has=${each}\n`)
  const facts = parseFacts(`${lines.join('')}distribution=${distribution}`, {
    fromMs: 0,
    untilMs: 0,
  })

  expect(forecastGaps(facts)).toEqual(gaps.map((gap) => expect.stringMatching(gap)))
})
