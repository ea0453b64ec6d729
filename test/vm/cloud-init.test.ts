/** Boots a server with the user data of `machine cloud-init`. Nobody has a key for its SSH server. */
import { expect, test } from 'vitest'
import type { Machine } from './machine.ts'
import { Rental } from './rented-server.ts'
import { LIKE_UBUNTU } from './systems.ts'

const rental = new Rental({ prefix: 'tsvc', number: 47 })
let machine: Machine

test('the server becomes a ready node', async () => {
  await rental.addManager()

  machine = (await rental.boot(LIKE_UBUNTU, 3, await rental.run('machine cloud-init'))).machine

  expect(
    await machine.sh('systemctl start cloud-final || :; cat /var/log/cloud-init-output.log'),
  ).toContain('has joined')
  await expect.poll(() => rental.run('node ls')).toMatch(/ h3 +Ready /)
})

test('an encrypted network comes up, although AppArmor confines wg', async () => {
  await machine.sh('tar -xOf /dev/vdb ./nginx-1.tar | tsswarm load')
  await rental.run('network create --driver overlay --opt encrypted safe')
  await rental.run(
    'service create --detach --name safe --network safe --no-resolve-image --constraint node.hostname==h3 nginx:1',
  )

  await expect.poll(() => rental.run('service ls')).toContain('1/1')
  expect(await machine.sh('cat /sys/kernel/security/apparmor/profiles')).toContain('wg (enforce)')
  await expect
    .poll(() =>
      machine.sh('nsenter --net=$(echo /run/netns/*encrypted-paths) wg show all public-key | cat'),
    )
    .toMatch(/\s\S{43}=/)
})
