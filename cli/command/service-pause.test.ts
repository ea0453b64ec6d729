/** Tests the requests, the output and the errors of `service pause` and `service resume`. */
import { expect, test } from 'vitest'
import { ScriptedDaemon } from '../../test/cli-world.ts'

test.each(['pause', 'resume'])('service %s continues after a refusal', async (action) => {
  const refusal = { status: 400, body: { message: 'service db has no unfinished update' } }
  const daemon = await ScriptedDaemon.start(({ call }) =>
    call.includes('/db/') ? refusal : { status: 204 },
  )

  const result = await daemon.run(['service', action, 'db', 'web']).finally(() => daemon.close())

  expect(daemon.calls.at(-1)).toContain(`/tsswarm/v1/services/web/${action}`)
  expect(result).toMatchObject({ code: 1, out: 'web\n' })
  expect(result.err).toContain('service db has no unfinished update')
})
