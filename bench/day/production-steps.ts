/** Defines the steps of `bench/day.ts --production`. The swarm has mirrors from the start. */
import { assert } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { ProductionSite } from './production-site.ts'
import { type Day, STEPS } from './steps.ts'
import { TABLES } from './tally.ts'

const SET_UP_MS_MAX = 5 * MINUTE_MS
const { upgrade: _upgrade, mirror: _mirror, ...usual } = STEPS

export const PRODUCTION_STEPS: typeof STEPS = { setup, ...usual, disaster }

async function setup({ site, check }: Day): Promise<void> {
  assert(site instanceof ProductionSite, 'the swarm has production settings')
  check(
    `HTTPS, mirrors and all first backups within five minutes (${Math.round(site.setUpMs / 1000)} s)`,
    site.setUpMs <= SET_UP_MS_MAX,
  )
}

async function disaster({ site, measure, check }: Day): Promise<void> {
  assert(site instanceof ProductionSite, 'the swarm has production settings')
  const backupMs = Date.now()
  const tallies = await measure('loss of all hosts', async () => {
    await site.run(TABLES.map((table) => `tsswarm volume backup shop_${table}`).join('\n'))
    await site.recover()
  })
  check(
    'only the rows since the backups are gone, and the site is protected again',
    TABLES.every((table) => tallies[table].lost.every(({ endMs }) => endMs > backupMs)),
  )
}
