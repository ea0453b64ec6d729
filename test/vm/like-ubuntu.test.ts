/** Runs a swarm on a server that has the traits of Ubuntu on a cloud (`systems.ts`). */
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, expect, test } from 'vitest'
import { PASSWORD } from './computer.ts'
import { fetchSite, Rental, testShop } from './rented-server.ts'
import type { Server } from './server.ts'
import { LIKE_UBUNTU } from './systems.ts'

/** Holds the lock of apt's lists until the installer has met it, as a server's first update does. */
const HOLD_LOCK = `import fcntl, os, time
lock = open("/var/lib/apt/lists/lock", "w")
fcntl.lockf(lock, fcntl.LOCK_EX)
while os.system("pgrep -f deploy/packages.s[h].*haproxy"): time.sleep(10)
time.sleep(20)`

const rental = new Rental({ prefix: 'tsvu', number: 45 })
let server: Server

beforeAll(async () => {
  const settings = {
    user: { name: 'admin', sudo: 'ALL=(ALL) ALL', lock_passwd: false, plain_text_passwd: PASSWORD },
    disable_root: true,
    ssh_authorized_keys: [rental.computer.publicKey],
    ssh_genkeytypes: ['ed25519'],
    runcmd: [['systemd-run', 'python3', '-c', HOLD_LOCK]],
  }
  server = await rental.boot(LIKE_UBUNTU, 3, `#cloud-config\n${JSON.stringify(settings)}`)
  const key = await server.machine.sh(
    'systemctl start cloud-final; cat /etc/ssh/ssh_host_ed25519_key.pub',
  )
  rental.computer.trust(server.address, key)
})

test('machine add names the user that cloud-init asks for, and waits for apt', async () => {
  const traits =
    'sudo --version 2>&1; readlink --version; cat /etc/resolv.conf; iptables -S FORWARD'

  await expect(rental.run(`machine add root@${server.address}`)).rejects.toThrow('as admin@HOST')
  const output = await rental.add(server)

  expect(output).toMatch(/Leader +Ready/)
  expect(output).not.toMatch(/Without|will lack/)
  expect(await server.machine.sh(traits)).toMatch(/sudo-rs.*uutils.*127\.0\.0\.53.*REJECT/s)
})

testShop(rental, () => server)

test('a security update of libc restarts other units, and no request fails', async () => {
  const readIds = (): Promise<readonly string[]> =>
    server.machine
      .sh('systemctl show --value -p MainPID systemd-resolved tsswarm tsswarm-keeper')
      .then((text) => text.split(/\s+/))
  const before = await readIds()
  const pages = new Set<string>()
  let isOver = false

  const updating = server.machine.sh('unattended-upgrade; dpkg-query --show libc6').finally(() => {
    isOver = true
  })
  for (; !isOver; await sleep(500)) pages.add(await fetchSite(server.address))

  expect(await updating).toContain('+security1')
  expect([...pages]).toEqual(['amd64'])
  expect((await readIds()).map((id, at) => id === before[at])).toEqual([false, true, true])
})
