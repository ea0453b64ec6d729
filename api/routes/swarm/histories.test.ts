/** Tests who appears as the author in a history, and who may read it. */
import { expect, test } from 'vitest'
import { specOf, TokenWorld } from '../../../test/token-world.ts'

test.each(['stacks/shop', 'services/shop_web'])(
  'the history of %s names tokens, and is hidden from other scopes',
  async (subject) => {
    const world = await new TokenWorld().deploy()
    for (const token of [
      { Name: 'ci', Role: 'deploy', Stacks: ['shop'] },
      { Name: 'ann', Role: 'admin' },
    ]) {
      const ask = await world.asNew(token)
      const Spec = specOf('shop', 'web', { Image: `web:${token.Name}` })
      await ask('POST /tsswarm/v1/stacks/shop', { Services: [{ Spec }] })
    }
    const other = await world.asNew({ Role: 'deploy', Stacks: ['blog'] })
    const operation = `GET /tsswarm/v1/${subject}/history`

    expect(await world.succeed(operation)).toMatchObject([
      { Author: 'ann' },
      { Author: 'ci' },
      { Author: 'local' },
    ])
    expect((await other(operation)).status).toBe(404)
  },
)
