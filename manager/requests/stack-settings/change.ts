/** Handles the requests that change a stack's remembered routes, variables, expiry or password. */
import { refusal } from '../../../lib/errors.ts'
import type { StackSettings, StackSettingsChange } from '../../../proto/gen/stack-settings.ts'
import { putSettings, readSettings } from '../../model/stack-settings/settings.ts'
import type { Handle, Handled } from '../../store/handler.ts'
import { checkStackName } from '../stacks.ts'
import { expirePreview, keepPreview } from './previews.ts'
import { renewPassword } from './private-copies.ts'
import { handleRouteEdit } from './routes.ts'
import { withEnvEdit, withEnvRollback, withoutVariables } from './variables.ts'

export const handleSettingsChange: Handle<StackSettingsChange> = (view, request, context) => {
  const { stack, body } = request
  checkStackName(stack)
  const settings = readSettings(view, stack)
  const store = (changed: StackSettings): Handled => ({
    changes: putSettings(view, changed, context.random),
    reply: { id: stack },
  })
  switch (body?.kind) {
    case 'routes':
      return handleRouteEdit(view, stack, body.routes, context)
    case 'env':
      return store(withEnvEdit(view, settings, body.env, context))
    case 'envRollback':
      return store(withEnvRollback(view, settings, body.envRollback, context))
    case 'envRemove':
      if (settings.revisions.length === 0)
        throw refusal(`stack ${stack} has no stored variables`, 'not-found')
      return store(withoutVariables(view, settings, context))
    case 'keep':
      return keepPreview(view, stack, context)
    case 'expire':
      return expirePreview(view, stack, context)
    case 'password':
      return renewPassword(view, stack, context)
    case undefined:
      throw refusal('this version does not know the type of the request')
    default:
      return body satisfies never
  }
}
