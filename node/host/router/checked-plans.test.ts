/** Tests what the router does when HAProxy refuses a configuration. A function stands in for it. */
import { expect, test } from 'vitest'
import { CONFIG_FILE } from '../../../engine/router/process.ts'
import { routeTable } from '../../../test/route-world.ts'
import { CheckedPlans } from './checked-plans.ts'

const TABLE = routeTable({ services: { web: ['a.test', 'b.test,compress'] } })

/** Returns plans whose HAProxy refuses the first line that has the word. */
function refusing(word: string): CheckedPlans {
  const check = async (files: ReadonlyMap<string, string>): Promise<string | undefined> => {
    const at = (files.get(CONFIG_FILE) ?? '').split('\n').findIndex((line) => line.includes(word))
    return at < 0
      ? undefined
      : `[ALERT] (1) : config : parsing [${CONFIG_FILE}:${at + 1}] : no ${word}.`
  }
  return new CheckedPlans({ check }, 'id')
}

test('a refused route is set aside, and the others are served', async () => {
  const { plan } = await refusing('gzip').checkRoutes(TABLE)

  expect(plan.faults).toEqual(['route "b.test" is not served: HAProxy refuses it (no gzip)'])
})

test('a refusal outside of the routes is an error with HAProxy’s reason', async () => {
  await expect(refusing('chroot').checkRoutes(TABLE)).rejects.toThrow(/configuration.*: no chroot$/)
})
