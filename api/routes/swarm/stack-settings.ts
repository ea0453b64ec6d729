/** Shows and changes a stack's remembered routes, stored variables and expiry (docs/stack-settings.md). */

import { MINUTE_MS } from '../../../lib/clock.ts'
import { cleanPath } from '../../../lib/compose/host-path.ts'
import { refusal } from '../../../lib/errors.ts'
import type { ApiCaller } from '../../../manager/model/access/access.ts'
import { may } from '../../../manager/model/access/access.ts'
import { CLAIMS } from '../../../manager/model/claims/table.ts'
import { findBranch } from '../../../manager/model/following/branches.ts'
import {
  describeRemoval,
  hasPreview,
  waitsOnlyForNodes,
} from '../../../manager/model/stack-settings/previews.ts'
import {
  findActiveRoute,
  listRoutable,
} from '../../../manager/model/stack-settings/route-labels.ts'
import { checkNamesStack, readSettings } from '../../../manager/model/stack-settings/settings.ts'
import type { Writer } from '../../../manager/model/stack-settings/writers.ts'
import type { View } from '../../../manager/store/view.ts'
import type { EnvEdit, StackSettingsChange } from '../../../proto/gen/stack-settings.ts'
import type { EnvEditJson, EnvResult } from '../../../rules/api/stack-settings.ts'
import { getRouteName } from '../../../rules/routes/parse-route.ts'
import { DEFAULT_ENV_FILE, toStoredEnv } from '../../../rules/stack/stored-env.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { formatTime } from '../../shape/objects.ts'
import { describeAccess } from '../../stacks/preview-data.ts'
import { describeKeeping, describeStaying, findPreviewJson } from '../../stacks/preview-notes.ts'
import { describeEnvEffect, listRouteNotes } from '../../stacks/settings-notes.ts'
import { readRouteEdit } from '../../stacks/stack-deployment.ts'
import { changeToJson } from '../../stacks/stack-plan.ts'
import { untilState } from '../../swarm/await-state.ts'
import { deployStoredFile } from './stack-files.ts'

const REMOVAL_WAIT_MS = 2 * MINUTE_MS

export const stackSettingsRoutes: readonly Route[] = [
  serve('GET /stacks/:name/settings', async (api, ask, { name }) => {
    const view = await readView(api, ask)
    const { routes, revisions, deployedRevision } = readSettings(view, name)
    return {
      Services: listRoutable(view, name),
      Routes: routes.map((route) => ({
        Service: route.service,
        // The options can hold passwords, which only the readers of the service may see.
        Route: may(ask.caller, 'service:read') ? route.text : getRouteName(route.text),
        Name: getRouteName(route.text),
        Active: findActiveRoute(view, name, route) !== undefined,
        Tokens: route.author && [route.author.name],
      })),
      Variables: CLAIMS.variables(view, name).variables.map(({ file, name, writers }) => ({
        File: file,
        Name: name,
        Tokens: writers[0] && writers.map((writer) => writer.name),
      })),
      Revision: revisions[0]?.number ?? 0,
      DeployedRevision: deployedRevision,
      History: revisions.map(({ number, createdMs, author, changes }) => ({
        Revision: number,
        CreatedAt: formatTime(createdMs),
        Author: author,
        Changes: changes,
      })),
      Preview: findPreviewJson(view, name),
      KnowsDataFrom: true,
    }
  }),
  serve('DELETE /stacks/:name/expiry', async (api, _ask, { name }) => {
    const view = await api.backend.read('linearizable')
    const { warnings } = await write(api, name, { kind: 'keep', keep: {} })
    return {
      Name: name,
      Notes: describeKeeping(view, name),
      Warnings: warnings,
    }
  }),
  serve('POST /stacks/:name/password', async (api, _ask, { name }) => {
    const { password } = await write(api, name, { kind: 'password', password: {} })
    const Notes = describeAccess(await api.backend.read('stale'), name, password)
    return { Name: name, Password: password || undefined, Notes, Warnings: [] }
  }),
  serve('POST /stacks/:name/expire', async (api, _ask, { name }) => {
    const Notes = describeStaying(await api.backend.read('linearizable'), name)
    const { id } = await write(api, name, { kind: 'expire', expire: {} })
    if (id === '') return { Name: name, Result: 'absent', Notes: [], Warnings: [] }
    await api.backend.read('linearizable')
    const isSettled = (view: View): boolean => {
      const settings = readSettings(view, name)
      return !hasPreview(settings) || waitsOnlyForNodes(view, settings)
    }
    await untilState(api.backend, isSettled, REMOVAL_WAIT_MS)
    const view = await api.backend.read('stale')
    const settings = readSettings(view, name)
    if (!hasPreview(settings)) return { Name: name, Result: 'removed', Notes, Warnings: [] }
    const warning = `the managers go on removing stack ${name}: ${describeRemoval(view, settings)}`
    return { Name: name, Result: 'ending', Notes, Warnings: [warning] }
  }),
  serve('POST /stacks/:name/routes', async (api, _ask, { name, body }) => {
    const reply = await write(api, name, { kind: 'routes', routes: readRouteEdit(body) })
    const Notes = listRouteNotes(await api.backend.read('linearizable'), name)
    const Warnings = reply.warnings.length > 0 ? reply.warnings : undefined
    return { Name: name, Changes: reply.objectChanges.map(changeToJson), Notes, Warnings }
  }),
  serve('POST /stacks/:name/env', async (api, ask, { name, body }) =>
    changeEnv(api, name, { kind: 'env', env: await readEnvEdit(api, ask.caller, name, body) }),
  ),
  serve('DELETE /stacks/:name/env', (api, _ask, { name }) =>
    write(api, name, { kind: 'envRemove', envRemove: {} }),
  ),
  serve('POST /stacks/:name/env/rollback', (api, _ask, { name, revision = 0 }) =>
    changeEnv(api, name, { kind: 'envRollback', envRollback: { revision } }),
  ),
  serve('POST /stacks/:name/env/deploy', async (api, ask, { name }) => {
    checkNamesStack(ask.caller, name, 'deploy the variables')
    const view = await api.backend.read('linearizable')
    const effect = describeEnvEffect(view, name)
    if (findBranch(view, name) !== undefined) return effect
    const Deployment = await deployStoredFile(api, ask, name)
    const { Revision } = effect
    if (typeof Deployment !== 'string')
      return { Revision, Effect: 'deployed', Message: 'the stack was deployed again', Deployment }
    const Message = `the variables apply at the next "tsswarm stack deploy", because the managers cannot repeat the last one: ${Deployment}`
    return effect.Effect === 'deployed' ? effect : { Revision, Effect: 'later', Message }
  }),
  serve('POST /stacks/:name/env/values', async (api, ask, { name }) => {
    checkNamesStack(ask.caller, name, 'read the variables')
    const view = await api.backend.read('linearizable')
    const { revision, variables, removed } = CLAIMS.variables(view, name)
    const isOther = ({ tokenId }: Writer): boolean =>
      tokenId !== '' && tokenId !== ask.caller.tokenId
    return {
      Revision: revision,
      Variables: variables.map((v) => ({ File: v.file, Name: v.name, Value: v.value })),
      Authors: [...variables, ...removed].flatMap((v) => {
        const other = v.writers.find(isOther)
        return other ? { File: v.file, Name: v.name, Token: other.name } : []
      }),
    }
  }),
]

async function readEnvEdit(
  api: Api,
  caller: ApiCaller,
  stack: string,
  body: EnvEditJson,
): Promise<EnvEdit> {
  const file = body.File ?? DEFAULT_ENV_FILE
  const replaces = body.Replace ?? false
  const values = new Map<string, string>()
  if (body.Text !== undefined) {
    const { parseEnvText } = await api.load(() => import('../../../rules/stack/env-text.ts'))
    const { Text, Raw: isRaw = false } = body
    const { variables } = CLAIMS.variables(await api.backend.read('linearizable'), stack)
    const parse = (known: typeof variables) => {
      const stored = toStoredEnv(known)
      const files = [DEFAULT_ENV_FILE, cleanPath(file)]
      const earlier = new Map(files.flatMap((each) => [...(stored.get(each) ?? [])]))
      return new Map(parseEnvText(Text, { isRaw, earlier }))
    }
    for (const [name, value] of parse(variables)) values.set(name, value)
    // A copy of a token's value would get the greater rights of this caller.
    const isForeign = ({ writers }: (typeof variables)[number]): boolean =>
      (caller.isAdmin || caller.grants.length > 0) &&
      writers.some(({ tokenId }) => tokenId !== caller.tokenId)
    const marked = variables.map((each) =>
      isForeign(each) ? { ...each, value: `${each.value}x` } : each,
    )
    const [copy] = [...parse(marked)].find(([name, value]) => values.get(name) !== value) ?? []
    if (copy !== undefined)
      throw refusal(
        `variable ${copy} refers to a stored variable that a token has written: write its value instead`,
        'permission-denied',
      )
  }
  for (const [name, value] of Object.entries(body.Set ?? {})) values.set(name, value.toWellFormed())
  const remove = body.Remove ?? []
  return { file: file.toWellFormed(), replaces, remove, values, expectedRevision: body.Expect }
}

async function changeEnv(
  api: Api,
  stack: string,
  body: StackSettingsChange['body'],
): Promise<EnvResult> {
  const { warnings } = await write(api, stack, body)
  return { ...describeEnvEffect(await api.backend.read('linearizable'), stack), Warnings: warnings }
}

function write(api: Api, stack: string, body: StackSettingsChange['body']) {
  return api.backend.write({ kind: 'stackSettingsChange', stackSettingsChange: { stack, body } })
}
