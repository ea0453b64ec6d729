/** Adds an arm64 worker to a swarm whose manager is x64. */
import { beforeAll, expect, test } from 'vitest'
import { fetchSite, Rental, testShop } from './rented-server.ts'
import type { Server } from './server.ts'
import { ARM64 } from './systems.ts'

const rental = new Rental({ prefix: 'tsvq', number: 43 })
let manager: string
let server: Server

beforeAll(async () => {
  manager = await rental.addManager()
  server = await rental.boot(ARM64, 3)
  await rental.computer.meet(server)
})

test('machine add builds the release for arm64', async () => {
  expect(await rental.add(server)).toMatch(/^h3 .* Ready /m)
})

testShop(rental, () => server, 'arm64')

test('one service runs on both processors, and each node routes to the other', async () => {
  await expect.poll(() => fetchSite(manager)).toBe('arm64')

  await rental.run(
    'service update --constraint-rm node.hostname==h3 --constraint-add node.role==manager web',
  )

  await expect.poll(() => fetchSite(server.address)).toBe('amd64')
})
