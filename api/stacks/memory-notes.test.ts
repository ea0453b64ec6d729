/** Tests what a plan says about the memory of the nodes. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { deployAs, startProduction } from '../../test/production-swarm.ts'

const BACKUP = '{ x-tsswarm: { backup: { to: /mnt/b, password_secret: key, every: 24h } } }'

/** The database and its five volumes are on h1. */
function formatFile(resources: string): string {
  const names = ['one', 'two', 'three', 'four', 'five']
  return `
services:
  db:
    image: x
    volumes: [${names.map((name) => `"${name}:/${name}"`)}]
    deploy: { placement: { constraints: [node.hostname!=h2, node.hostname!=h3] }, resources: { ${resources} } }
volumes: { ${names.map((name) => `${name}: ${BACKUP}`)} }
secrets: { key: { file: compose.yaml } }
`
}

test.each([
  [950, '', undefined],
  [950, 'limits: { memory: 128m }', undefined],
  [0, 'reservations: { memory: 4g }', undefined],
  [
    512,
    '',
    /h1 has 512MiB of memory, .* need about \d+MiB, and its tasks at least 16MiB, .*: give it more/,
  ],
  [950, 'reservations: { memory: 600m }', /h1 has 950MiB .* its tasks at least 600MiB/],
  [950, 'limits: { memory: 1g }', /h1 .* before service shop_db reaches its limit of 1GiB: lower/],
])('hosts with %d MiB and the resources "%s" get the warning %s', async (size, resources, text) => {
  const swarm = await startProduction({ hostMemoryBytes: size * MIB })

  const { out, err } = await deployAs(swarm, formatFile(resources), '--plan shop')

  expect(out + err).toContain('new tasks on h1')
  expect(err.split('\n').filter((line) => line.includes('of memory'))).toEqual(
    text === undefined ? [] : [expect.stringMatching(text)],
  )
})
