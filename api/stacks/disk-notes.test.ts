/** Tests what a plan and a deployment say about the disk that new volumes take. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { deployAs, startProduction } from '../../test/production-swarm.ts'

const GIB = 1_024 * MIB
const FILE = `
services:
  db: { image: x, volumes: ["one:/a", "two:/b"], deploy: { placement: { constraints: [node.hostname!=h3] } } }
  web: { image: x, volumes: ["one:/a"], depends_on: [db] }
volumes: { one: , two: { x-tsswarm: { size: 3g } } }
`

test.each(['--plan shop', 'shop'])(
  '"stack deploy %s" says what each node reserves',
  async (words) => {
    const swarm = await startProduction({ roomBytes: 20 * GIB })

    const { err } = await deployAs(swarm, FILE, words)

    expect(err).toContain(
      'note: 2 volumes will reserve 4GiB on h1 (room for 20GiB), 4GiB on h2 (room for 20GiB), which fits\n',
    )
    expect(err).not.toContain('warning')
  },
)

test('volumes that exist reserve nothing more', async () => {
  const swarm = await startProduction({ roomBytes: 20 * GIB })
  await deployAs(swarm, FILE, 'shop')

  expect((await deployAs(swarm, FILE, 'shop')).err).not.toContain('reserve')
})

test.each([
  [3, 'warning: the volumes may not fit on h1, which must reserve 4GiB and has room for 3GiB'],
  [2, 'warning: volume shop_two gets no mirror, because the nodes lack the room for 3GiB'],
  [0.5, 'warning: volume shop_one gets no mirror, because the nodes lack the room for 1GiB'],
])('room for %d GiB gets a warning', async (room, warning) => {
  const swarm = await startProduction({ roomBytes: room * GIB })

  const { err } = await deployAs(swarm, FILE, '--plan shop')

  expect(err).toContain(warning)
  expect(err).not.toMatch(/4GiB .*which fits|changed later/)
})

test.each([
  ['one: , two: , three: ', true],
  ['one: , two: , three: { x-tsswarm: { size: 256m } }', false],
])('the volumes "%s" get advice on their first size: %s', async (volumes, isAdvised) => {
  const swarm = await startProduction({ roomBytes: 20 * GIB })
  const file = `
services: { db: { image: x, volumes: ["one:/a", "two:/b", "three:/c"] } }
volumes: { ${volumes} }
`

  const { err } = await deployAs(swarm, file, '--plan shop')

  expect(err).toContain('3 volumes will reserve')
  expect(err.includes('note: 3 of them begin with 1GiB for each copy')).toBe(isAdvised)
})
