/**
 * Two tokens and an administrator run random commands. Neither token may read, change, block or
 * answer for anything of the others, or reach the host. A finding lists the fewest commands that show it.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { findPermission } from '../../api/access/permissions.ts'
import { ROUTES } from '../../api/routes/all-routes.ts'
import { PLAN_TOOL, WRITE_TOOLS } from '../../cli/mcp/deploy-tools.ts'
import { READ_TOOLS } from '../../cli/mcp/read-tools.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { generateEach } from './two-tokens/commands.ts'
import { formatFinding, newMarkerRound, newRound, play, shrink } from './two-tokens/search.ts'
import { SUCCESSES } from './two-tokens/successes.ts'
import { generateToolCalls } from './two-tokens/tool-calls.ts'

const ROUNDS = Number(process.env['TSSWARM_TOKEN_ROUNDS'] ?? 2)
/** The first three rounds have all `SUCCESSES`. The others stand in when new commands change those. */
const MARKER_SEEDS = [9, ...Array.from({ length: 30 }, (_, at) => 13 + at)]
/** A token with a scope has no use for these permissions, or needs a real container for them. */
const OTHER_PERMISSIONS = /^(?:admin|(?:container|image|volume|node|cluster):)/
/** The writes that the test does not generate, each with the reason. */
const LEFT_OUT: Readonly<Record<string, string>> = {
  'POST /auth': 'it stores nothing',
  'POST /tsswarm/v1/passes':
    'it needs an issuer of identities, and a pass has the rights of its token',
  'POST /tsswarm/v1/sign-in/start': 'it stores nothing',
  'POST /tsswarm/v1/sign-in/finish':
    'it needs a provider; the rounds with people sign their passes',
  'POST /tsswarm/v1/sign-in/renew': 'it needs a provider; the rounds with people sign their passes',
  'POST /tsswarm/v1/sign-in/end': 'it takes no token, and ends only the sign-in in its body',
  'POST /tsswarm/v1/stacks/:name/follow/webhook': 'it takes no token',
  'POST /tsswarm/v1/volumes/:name/upload': 'it needs a node that takes files',
  'POST /tsswarm/v1/volumes/:name/merge': 'it needs a node that takes files',
  'POST /tsswarm/v1/ui/links': 'a session has the rights of its token',
  'DELETE /tsswarm/v1/ui/links/:id': 'a session has the rights of its token',
  'POST /tsswarm/v1/ui/sessions': 'a session has the rights of its token',
  'DELETE /tsswarm/v1/ui/sessions': 'a session has the rights of its token',
}

test.each(Array.from({ length: ROUNDS }, (_, round) => round))(
  'no token gets at the others in round %i',
  async (round) => {
    const finding = await play(newRound(`${fc.readConfigureGlobal().seed}/${round}`))

    expect(finding && formatFinding(await shrink(finding))).toBeUndefined()
  },
)

test.each(Array.from({ length: Math.ceil(ROUNDS / 2) }, (_, round) => round))(
  'no person gets at the others, or at the client secret, in round %i',
  async (round) => {
    const commands = newRound(`${fc.readConfigureGlobal().seed}/people/${round}`)
    const whoami = { actor: 'ann', line: 'token whoami' } as const
    const outputs: string[] = []
    const finding = await play(
      [whoami, ...commands].map((command) => ({ ...command, isByPerson: true })),
      ([fault], { output }) => {
        outputs.push(output)
        return fault
      },
    )

    expect(outputs[0]).toContain('ann@id.invalid')
    expect(finding && formatFinding(await shrink(finding))).toBeUndefined()
  },
)

test.each(Array.from({ length: Math.ceil(ROUNDS / 2) }, (_, round) => round))(
  'nobody reads a marker of another in round %i',
  async (round) => {
    const finding = await play(newMarkerRound(`${fc.readConfigureGlobal().seed}/markers/${round}`))

    expect(finding && formatFinding(await shrink(finding))).toBeUndefined()
  },
)

test('each kind of step around the markers succeeds in the fixed rounds', async () => {
  const missing = new Map(Object.entries(SUCCESSES))

  for (const seed of MARKER_SEEDS) {
    if (missing.size === 0) break
    const finding = await play(newMarkerRound(`markers/${seed}`), ([fault], step) => {
      for (const [name, isShown] of missing) if (isShown(step)) missing.delete(name)
      return fault
    })
    expect(finding && formatFinding(await shrink(finding))).toBeUndefined()
  }

  expect([...missing.keys()]).toEqual([])
})

test('each write that a token may send is generated, or is left out with a reason', async () => {
  const sent: string[] = []
  const finding = await play(generateEach('each'), ([fault], { exchanges }) => {
    for (const { request } of exchanges)
      sent.push(request.replace(/ \/v[\d.]+\//, ' /').replace(/\?.*/, ''))
    return fault
  })
  const missing = ROUTES.filter(
    (route) =>
      !['GET', 'HEAD'].includes(route.method) &&
      !OTHER_PERMISSIONS.test(findPermission(route) ?? 'admin'),
  )
    .map(({ method, path }) => `${method} ${path}`)
    .filter(
      (operation) =>
        !sent.some((each) => new RegExp(`^${operation.replace(/:\w+/g, '[^/]+')}$`).test(each)),
    )

  expect(finding && formatFinding(finding)).toBeUndefined()
  expect(missing.sort()).toEqual(Object.keys(LEFT_OUT).sort())
})

test('each tool for coding agents is generated, and some call of it succeeds', async () => {
  const random = newSeededRandom('tools')
  const answered = new Set<string | undefined>()
  const calls = Array.from({ length: 3 }, () => generateToolCalls(random)).flat()

  const finding = await play(calls, ([fault], { command: { line }, output }) => {
    if (output.startsWith('The text within')) answered.add(line.split(' ').at(-1))
    return fault
  })

  expect(finding && formatFinding(finding)).toBeUndefined()
  expect(answered).toEqual(new Set([...READ_TOOLS, PLAN_TOOL, ...WRITE_TOOLS].map((t) => t.name)))
})
