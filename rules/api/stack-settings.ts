/**
 * Declares the operations on a stack's remembered routes and stored variables
 * (docs/stack-settings.md). Both can exist before the stack's first deployment.
 */
import type { Operations } from './operation.ts'
import {
  about,
  choice,
  count,
  flag,
  type Infer,
  integer,
  labels,
  list,
  object,
  some,
  text,
  texts,
  time,
} from './schema.ts'
import { PlanJson, PreviewJson, ROUTE_FIELDS, RouteEdit, StackChanges } from './stacks.ts'

const VARIABLE = { File: about(text, 'the env file that has it, such as .env'), Name: text }
const Authors = about(
  list(object({ ...VARIABLE, Token: text })),
  'the variables that another token than the caller has written or removed',
)
const Tokens = about(texts, 'the tokens whose rights it keeps; absent if an administrator wrote it')
const Revision = about(integer, 'the newest revision of the variables, or 0')

export type StackSettingsJson = Infer<typeof StackSettingsJson>
const StackSettingsJson = object(
  {
    Services: about(texts, "the stack's services, as the Compose file names them"),
    Routes: list(
      object(
        {
          ...ROUTE_FIELDS,
          Name: about(text, 'the host and path, by which the route is removed'),
          Active: about(flag, 'whether its service has it now'),
        },
        { Tokens },
      ),
    ),
    Variables: about(list(object(VARIABLE, { Tokens })), 'without their values'),
    Revision,
    DeployedRevision: about(integer, 'the one that the last deployment used, or 0'),
    History: about(
      list(object({ Revision: integer, CreatedAt: time, Author: text, Changes: texts })),
      'the revisions of the variables, newest first',
    ),
  },
  {
    Preview: PreviewJson,
    KnowsDataFrom: about(flag, 'always true; the command of 1.0.0 needs it to send DataFrom'),
  },
)

export type EnvResult = Infer<typeof EnvResult>
const EnvResult = object(
  {
    Revision,
    Effect: about(
      choice('deployed', 'branch', 'later'),
      'the services have the variables, the branch is being deployed again, or they wait for a deployment',
    ),
    Message: about(text, 'says the same in a sentence, with the reason'),
  },
  { Deployment: about(StackChanges, 'if this request has deployed the stack'), Warnings: texts },
)

export type EnvEditJson = Infer<typeof EnvEditJson>
const EnvEditJson = some({
  File: about(text, 'the env file to change; .env if absent'),
  Replace: about(flag, 'first remove all variables of that file'),
  Remove: about(texts, 'the names to remove'),
  Text: about(text, 'the text of an env file, whose variables are set'),
  Raw: about(flag, 'take the values in Text literally, with quotes and $'),
  Set: about(labels, 'the values to set, by name'),
  Expect: about(count, 'refuse unless this is the newest revision'),
})

export const STACK_SETTINGS = {
  'GET /stacks/:name/settings': {
    id: 'showStackSettings',
    permission: 'stack:read',
    summary: "A stack's remembered routes and the names of its variables. Any name has them.",
    reply: StackSettingsJson,
  },
  'POST /stacks/:name/routes': {
    id: 'changeStackRoutes',
    permission: 'stack:update',
    summary: 'Changes the remembered routes. Running services get them at once.',
    body: RouteEdit,
    reply: PlanJson,
    refusals: { 400: 'a route is invalid, or the stack has no such service or route' },
  },
  'POST /stacks/:name/env': {
    id: 'changeStackVariables',
    permission: 'stack:update',
    summary: 'Stores a new revision of the variables. A followed branch is deployed again.',
    body: EnvEditJson,
    reply: EnvResult,
    refusals: { 400: 'a name or the text is invalid, or the variables are too large' },
  },
  'DELETE /stacks/:name/env': {
    id: 'removeStackVariables',
    permission: 'stack:delete',
    summary: 'Removes all stored variables with their revisions. The services keep their values.',
    refusals: { 404: 'the stack has no stored variables' },
  },
  'POST /stacks/:name/env/rollback': {
    id: 'rollBackStackVariables',
    permission: 'stack:update',
    summary: 'Stores an earlier revision of the variables as the newest',
    query: some({ revision: about(count, 'the one before the newest if absent') }),
    reply: EnvResult,
    refusals: { 404: 'there is no such revision' },
  },
  'POST /stacks/:name/env/deploy': {
    id: 'deployStackVariables',
    permission: 'stack:update',
    summary: "Deploys the stack's stored Compose file with the newest variables, or says why not",
    reply: EnvResult,
  },
  'POST /stacks/:name/env/values': {
    id: 'readStackVariables',
    permission: 'stack:update',
    summary: 'The values, for a client that reads Compose files. The audit log records the call.',
    reply: object({ Revision, Variables: list(object({ ...VARIABLE, Value: text })) }, { Authors }),
  },
} as const satisfies Operations
