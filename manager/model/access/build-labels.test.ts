/** Tests that a token cannot choose the image that an administrator's deployment takes for a build. */
import { expect, test } from 'vitest'
import { FILES_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { BUILD_LABEL } from '../../../rules/stack/mapping.ts'
import { specOf, TokenWorld } from '../../../test/token-world.ts'

const DEPLOY = 'POST /tsswarm/v1/stacks/store'
const DIGEST = `sha256:${'a'.repeat(64)}`
const BUILT = `0123 store-web:latest@${DIGEST}`
const CONFINED = `4567 tsswarm.store-web:tsswarm-stack.store@${DIGEST}`
const FORGED = `0123 other:latest@${DIGEST}`

async function newWorld(label: string) {
  const world = await new TokenWorld().deploy()
  const spec = (value: string, name = 'web'): object => ({
    ...specOf('store', name),
    Labels: { [STACK_LABEL]: 'store', [label]: value },
  })
  const body = (value: string): object => ({ Services: [{ Spec: spec(value) }] })
  await world.succeed(DEPLOY, body(BUILT))
  return { world, spec, body, ask: await world.asNew({ Role: 'deploy', Stacks: ['store'] }) }
}

test.each([BUILD_LABEL, FILES_LABEL])('a token cannot forge the label %s', async (label) => {
  const { world, spec, body, ask } = await newWorld(label)
  const refused = { status: 403, body: { message: expect.stringContaining(label) } }

  expect(await ask(DEPLOY, body(FORGED))).toMatchObject(refused)
  expect(await ask('POST /services/create', spec(FORGED, 'new'))).toMatchObject(refused)
  expect(await world.update(ask, '/services/store_web', spec(FORGED))).toMatchObject(refused)
})

test('a token keeps a build, records its confined one, and rolls back', async () => {
  const { spec, body, ask } = await newWorld(BUILD_LABEL)

  expect((await ask(DEPLOY, { Services: [{ Spec: spec(BUILT, 'new') }] })).status).toBe(200)
  expect((await ask('DELETE /services/store_new')).status).toBe(200)
  expect((await ask(DEPLOY, body(CONFINED))).status).toBe(200)
  expect((await ask(`${DEPLOY}/rollback`, {})).status).toBe(200)
})
