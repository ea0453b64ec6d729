/** Tests what the router does when HAProxy refuses a configuration. A function stands in for it. */
import { expect, test } from 'vitest'
import { CONFIG_FILE } from '../../../engine/router/process.ts'
import { routeTable } from '../../../test/route-world.ts'
import { CheckedPlans } from './checked-plans.ts'

const ANN = `user=ann:$1$salt$${'a'.repeat(22)}`
const TABLE = routeTable({ services: { web: ['a.test', 'b.test,compress', 'c.test,sticky'] } })

/** Returns plans whose HAProxy refuses the first line that has each word. */
function refusing(...words: readonly string[]): CheckedPlans {
  const check = async (files: ReadonlyMap<string, string>): Promise<string | undefined> => {
    const lines = (files.get(CONFIG_FILE) ?? '').split('\n')
    const alerts = words.flatMap((word) => {
      const at = lines.findIndex((line) => line.includes(word))
      return at < 0 ? [] : `[ALERT] (1) : config : parsing [${CONFIG_FILE}:${at + 1}] : no ${word}.`
    })
    return alerts.join('\n') || undefined
  }
  return new CheckedPlans({ check }, 'id')
}

test('a refused route is set aside with its own reason, and the others are served', async () => {
  const { plan } = await refusing('gzip', 'cookie').checkRoutes(TABLE)

  expect(plan.faults.map(({ error }) => error)).toEqual([
    'route "b.test" is not served: HAProxy refuses it (no gzip)',
    'route "c.test" is not served: HAProxy refuses it (no cookie)',
  ])
})

test('a refusal outside of the routes is an error with HAProxy’s reason', async () => {
  await expect(refusing('chroot').checkRoutes(TABLE)).rejects.toThrow(/configuration.*: no chroot$/)
})

test('routes with the same users share their hashes, and HAProxy checks these only once', async () => {
  const counts: number[] = []
  const check = async (files: ReadonlyMap<string, string>): Promise<undefined> => {
    counts.push(files.get(CONFIG_FILE)?.match(/ password /g)?.length ?? 0)
  }
  const plans = new CheckedPlans({ check }, 'id')
  const web = ['a', 'b', 'c'].map((name) => `${name}.test,${ANN}`)

  await plans.checkRoutes(routeTable({ services: { web } }))
  const { userLists } = await plans.checkRoutes(routeTable({ services: { web, app: ['d.test'] } }))

  expect([counts, userLists.match(/ password /g)?.length]).toEqual([[1, 0], 1])
})

test('a refused password sets aside each route that has it', async () => {
  const web = [`a.test,${ANN}`, `b.test,${ANN}`, 'c.test']

  const { plan } = await refusing('user ann').checkRoutes(routeTable({ services: { web } }))

  expect(plan.routes.map(({ fault }) => fault !== undefined)).toEqual([true, true, false])
})

test('only a change of routes or settings makes a new plan', async () => {
  const plans = refusing('gzip')
  const services = { web: ['a.test', 'b.test,compress', 'c.test,sticky'] }
  const config = plans.plan(TABLE)
  const updating = routeTable({ services, isUpdating: true })

  expect(plans.plan(updating)).toBe(config)
  expect((await plans.checkRoutes(updating)).plan.faults).toHaveLength(1)
  expect(plans.plan(routeTable({ services: { web: ['a.test'] } })).plan.routes).toHaveLength(1)
})
