/** Runs a swarm on a server with SELinux, firewalld, NetworkManager and XFS, and without btrfs. */
import { beforeAll, expect, test } from 'vitest'
import type { BareHosts } from '../e2e/machine-hosts.ts'
import { Rental, testShop } from './rented-server.ts'
import type { Server } from './server.ts'
import { LIKE_RHEL } from './systems.ts'

const rental = new Rental({ prefix: 'tsvh', number: 41 })
let server: Server
let debian: BareHosts

beforeAll(async () => {
  debian = await rental.startHost()
  server = await rental.boot(LIKE_RHEL, 3)
  await rental.computer.meet(server)
})

test('machine add says that btrfs is missing before it installs anything', async () => {
  const traits = 'getenforce; systemctl is-active firewalld NetworkManager; stat -fc %T /'

  expect(await rental.add(server)).toMatch(/no btrfs.*installing.*Leader +Ready/s)
  expect(await server.machine.sh(traits)).toBe('Enforcing\nactive\nactive\nxfs')
})

testShop(rental, () => server)

test('files without labels arrive from Debian, in a move and in a backup', async () => {
  const repository = '/opt/backups --password-secret password'
  await server.machine.sh(
    'firewall-cmd --add-port=2377/tcp --add-port=7946/tcp --add-port=4789/udp',
  )
  await rental.run(`machine add root@${debian.addressOf('a')}`)
  await rental.run(
    `service create --name notes --mode replicated-job --constraint node.hostname==a --mount source=notes,target=/notes ${rental.image} sh -c 'echo plain >/notes/file'`,
  )
  await rental.run('service rm notes')
  await rental.run(`volume backup notes --to ${repository}`)
  await server.machine.run(
    ['sh', '-c', 'base64 -d | tar -xzC /opt'],
    debian.runOn('a', 'tar -czC /opt backups | base64'),
  )

  await rental.run('volume move notes h3')
  await rental.run(`volume restore notes --as restored --node h3 --from ${repository}`)

  expect(
    await server.machine.sh(
      'cd /var/lib/tsswarm/volumes/named; cat notes/_data/file restored/_data/file',
    ),
  ).toBe('plain\nplain')
})
