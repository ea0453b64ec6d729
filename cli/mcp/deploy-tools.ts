/**
 * The tools that plan, deploy and roll back. Only pure code reads the Compose text, so it reaches no
 * file and no variable of this computer. The code of `tsswarm stack deploy` would upload files.
 */
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import { OPERATIONS } from '../../rules/api/operations.ts'
import { about, extend, flag, type Infer, omit } from '../../rules/api/schema.ts'
import {
  type DeploymentBody,
  ExpiresSeconds,
  RouteEdit,
  type StackChanges,
} from '../../rules/api/stacks.ts'
import { mapText } from '../../rules/stack/map-text.ts'
import { areStorable } from '../../rules/stack/original-files.ts'
import type { Client } from '../client.ts'
import type { Flags } from '../command.ts'
import { changeStack } from '../stack/change-stack.ts'
import { pinServices } from '../stack/deploy.ts'
import { fetchSettings } from '../stack/stored-settings.ts'
import { checkLifetime, checkServices, checkVolumes } from './keep-data.ts'
import { withKeptTraefik } from './keep-traefik.ts'
import { newPartHider, withoutValues } from './plan-secrets.ts'
import { defineTool, stackName, type Tool, type ToolCall } from './tool.ts'

const WAITS = "and waits up to 50 s for the managers' verdict"
const GOES_ON =
  'The managers go on without it, so do not repeat the call. Call stack until the Result of that revision is no longer unfinished, and tasks to see what it waits for.'
const FAILED =
  'The change has failed. Call logs for the cause, and stack to see whether its rollback has ended.'
const Detach = about(flag, "do not wait for the managers' verdict")
const FILE_RULES =
  'File is the whole text of the Compose file. It cannot build images or refer to other files, and its only variables are those that the stack stores.'
/** The managers' refusal of a token for previews names a flag, which a tool does not have. */
const EXPIRES_ADVICE = 'use "tsswarm stack deploy --expires"'

type Planned = { readonly shown: StackChanges; readonly send: () => Promise<StackChanges> }

type Deployment = Infer<typeof Deployment>
const Deployment = extend(
  omit(OPERATIONS['POST /stacks/:name/file/deploy'].body, 'Prune', 'LeaveVolumes'),
  { name: stackName },
  { ExpiresSeconds, RouteEdit },
)

export const PLAN_TOOL: Tool = defineTool({
  name: 'plan',
  description: `${OPERATIONS['POST /stacks/:name/file/plan'].summary}. It does not look for newer images. ${FILE_RULES}`,
  input: Deployment,
  run: async (call, input) => (await planFile(call, input)).shown,
})

export const WRITE_TOOLS: readonly Tool[] = [
  defineTool({
    name: 'deploy',
    description: `${OPERATIONS['POST /stacks/:name/file/deploy'].summary}, ${WAITS}. It removes no service. ${FILE_RULES}`,
    input: extend(Deployment, {}, { Detach }),
    run: async (call, input) => {
      const { send } = await planFile(call, input)
      return carryOut(call, send, { isRollback: false, isDetached: input.Detach })
    },
  }),
  defineTool({
    name: 'rollback',
    description: `${OPERATIONS['POST /stacks/:name/rollback'].summary}, ${WAITS}. The data of volumes and the routes from RouteEdit stay as they are.`,
    input: extend(
      omit(OPERATIONS['POST /stacks/:name/rollback'].query, 'keepguards'),
      { name: stackName },
      { Detach },
    ),
    run: async (call, { Detach: isDetached, ...input }) => {
      const { client, secrets } = call
      const plan = await client.ask('POST /stacks/:name/rollback/plan', input)
      await checkVolumes(client, plan, [])
      checkServices(plan.Changes)
      // A daemon of an earlier release would ignore the parameter, but it refuses the field.
      const body = { KeepGuards: true }
      await client.ask('POST /stacks/:name', { name: input.name, plan: true, body })
      const guarded = { ...input, expected: input.expected ?? plan.Revision, keepguards: true }
      const send = async (): Promise<StackChanges> => {
        beginChange(call)
        const reply = await client.ask('POST /stacks/:name/rollback', guarded)
        // Only now can the values of the old revision be read.
        await secrets.learn(input.name)
        return reply
      }
      return carryOut(call, send, { isRollback: true, isDetached })
    },
  }),
]

/** Plans the file. `send` deploys it, unless the stack has changed since the plan. */
async function planFile(call: ToolCall, input: Deployment): Promise<Planned> {
  const { client, world, secrets } = call
  const { name, File: text, ExpiresSeconds: seconds, RouteEdit: routes } = input
  if (seconds !== undefined) await checkLifetime(client, name, seconds)
  const { env, envRevision } = await fetchSettings({ client, world }, name)
  const hideParts = newPartHider(env, input)
  const hide = (shown: string): string =>
    hideParts(shown.replace(EXPIRES_ADVICE, 'set ExpiresSeconds'))
  const fail = (error: unknown): never => {
    throw refusal(hide(messageOf(error)))
  }
  const plan = async (): Promise<Planned> => {
    const { objects, logins, notices, locate } = mapText(name, text, undefined, env)
    if (logins.length > 0) throw refusal('a tool cannot set x-tsswarm.registries: leave it out')
    for (const notice of notices) world.warn(`note: ${hide(notice)}`)
    const post = (isPlan: boolean, more: DeploymentBody): Promise<StackChanges> => {
      const own = { ExpiresSeconds: seconds, RouteEdit: routes, EnvRevision: envRevision }
      const body = { ...objects, ...own, ...more, KeepGuards: true }
      return client
        .ask('POST /stacks/:name', { name, plan: isPlan, body })
        .catch((error: unknown) => fail(locate(error)))
    }
    const current = await fetchSpecs(client, name)
    const specs = withKeptTraefik(
      (objects.Services ?? []).map(({ Spec }) => Spec),
      current,
      (text) => world.warn(hide(text)),
    )
    const Services = specs.map((Spec) => ({ Spec }))
    const planned = await post(true, { Services, ExpectedRevision: input.Expect })
    await checkVolumes(client, planned, specs)
    checkServices(planned.Changes)
    const send = async (): Promise<StackChanges> => {
      secrets.learnObjects(Services)
      // A plan looks no image up. That would send a stored value in its name to any registry.
      const given = { client, world, flags: newFlags({}) }
      const lookup = { needsAnswer: false, isTrial: false }
      const Files = [{ Name: 'compose.yaml', Text: text }]
      const pinned = await pinServices({ Services: specs }, new Map(), given, lookup)
      beginChange(call)
      return post(false, {
        Services: pinned,
        Files: areStorable(Files) ? Files : undefined,
        ExpectedRevision: input.Expect ?? planned.Revision,
      })
    }
    return { shown: withoutValues(planned, hide), send }
  }
  return plan().catch(fail)
}

async function fetchSpecs(client: Client, name: string): Promise<readonly Json[]> {
  try {
    return (await client.ask('GET /stacks/:name', { name })).Services.map(({ Spec }) => Spec)
  } catch (error) {
    if (isCode(error, 'not-found')) return []
    throw error
  }
}

/** Throws if the agent has already heard that nothing has changed. */
function beginChange({ signal, ifLate }: ToolCall): void {
  signal.throwIfAborted()
  ifLate({ advice: `The request is sent, but may still be refused. ${GOES_ON}` })
}

async function carryOut(
  { client, world, ifLate }: ToolCall,
  send: () => Promise<StackChanges>,
  {
    isRollback,
    isDetached,
  }: { readonly isRollback: boolean; readonly isDetached?: boolean | undefined },
): Promise<string> {
  const store = async (): Promise<StackChanges> => {
    const reply = await send()
    ifLate({ advice: `The change is stored, but has no verdict yet. ${GOES_ON}` })
    return reply
  }
  const onFailure = (cause: string): void =>
    ifLate({ advice: FAILED, getResult: () => cause, isError: true })
  await changeStack({ flags: newFlags({ detach: isDetached }), world, client }, store, {
    isRollback,
    onFailure,
  })
  return ''
}

function newFlags(values: Readonly<Record<string, boolean | string | undefined>>): Flags {
  return {
    has: (name) => values[name] === true,
    isGiven: (name) => values[name] !== undefined,
    choice: () => undefined,
    text: (name) => (typeof values[name] === 'string' ? values[name] : undefined),
    list: () => [],
  }
}
