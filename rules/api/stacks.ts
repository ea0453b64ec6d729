/** Declares the operations on stacks (docs/stacks.md). Plans and revisions also serve services. */
import type { Json } from '../../lib/json/json.ts'
import { LoginJson } from './logins.ts'
import type { Operations } from './operation.ts'
import {
  about,
  choice,
  count,
  docker,
  flag,
  type Infer,
  integer,
  list,
  object,
  some,
  text,
  texts,
  time,
  unchecked,
} from './schema.ts'
import { VerificationJson } from './verification.ts'

export const CHANGED_KINDS = ['network', 'secret', 'config', 'service'] as const

export type Difference = Infer<typeof Difference>
const Difference = object(
  { Path: text },
  { Before: unchecked<Json>({}), After: unchecked<Json>({}) },
)

export type ChangeJson = Infer<typeof ChangeJson>
const ChangeJson = object(
  {
    Kind: choice(...CHANGED_KINDS),
    Name: text,
    ID: text,
    Action: choice('none', 'create', 'update', 'remove'),
  },
  {
    Fields: about(list(Difference), 'for a plan: changed values of the spec'),
    Restarts: about(integer, 'for a plan: tasks that would restart or stop'),
    Placement: about(list(object({ Node: text, Tasks: integer })), 'for a plan: the new tasks'),
    Waiting: about(
      list(object({ Reason: text, Tasks: integer })),
      'for a plan: tasks without node',
    ),
  },
)

export type PreviewDataJson = Infer<typeof PreviewDataJson>
const PreviewDataJson = object(
  {
    Source: about(text, 'the stack whose data it is'),
    State: about(
      choice('copying', 'cleaning', 'ready', 'failed'),
      'only ready copies can be read. After a failure, they are erased',
    ),
    AllowsOutbound: about(flag, 'whether the tasks may reach the outside'),
    Copies: list(
      object(
        { Volume: text, SourceVolume: text, Node: text, Bytes: integer, CopiedBytes: integer },
        {
          Time: about(time, 'the time of the data, once it is known'),
          Cleaned: about(
            flag,
            'whether the job can write to all of it; absent if that is not known',
          ),
        },
      ),
    ),
  },
  {
    Job: about(text, "the source's service that cleans the copies"),
    Error: about(text, 'why the preview has got no data'),
    IsMixed: about(flag, 'set if the copies are not from one instant'),
  },
)
const Data = about(PreviewDataJson, "for a preview with copies of another stack's data")

const PLAN = { Name: text, Changes: list(ChangeJson) }
const NOTES = {
  Warnings: about(texts, 'dangers to data, and surprises'),
  Notes: about(texts, 'where the volumes live'),
}
const Revision = about(integer, 'the number of the last deployment, or 0')
const Refusal = about(text, 'for a plan: why the caller may not carry it out')
const Password = about(text, 'the new password of the user preview. It is shown only this once')
const DETAILS = {
  Password,
  ...NOTES,
  Refusal,
  Data,
  FormerRevision: about(integer, 'for a deployment: the revision with the previous state, or 0'),
  Swaps: about(
    list(object({ Volume: text, Message: text })),
    'for a plan: volumes whose data a service would lose. The deployment needs them in LeaveVolumes',
  ),
  ChangedSince: about(texts, 'for a plan: services that were changed in other ways since then'),
}
const OBJECTS = {
  Networks: list(docker('request to create a network')),
  Secrets: list(docker('SecretSpec')),
  Configs: list(docker('ConfigSpec')),
  Services: list(object({ Spec: docker('ServiceSpec') }, { RegistryAuth: text })),
}
const LeaveVolumes = about(
  texts,
  'confirms that services may start without the data of these volumes',
)
const Files = about(list(object({ Name: text, Text: text })), 'the original Compose files')

export type PreviewJson = Infer<typeof PreviewJson>
export const PreviewJson = object(
  {
    State: about(
      choice('waiting', 'held', 'ending'),
      'it expires at that time, a restore of the swarm has stopped its time, or it is being removed',
    ),
    ExpiresAt: time,
    LifetimeSeconds: about(integer, 'the time that each deployment gives it'),
    Volumes: about(texts, 'the volumes that are deleted with it'),
  },
  { Data },
)

export type PlanJson = Infer<typeof PlanJson>
export const PlanJson = object(PLAN, { ...NOTES, Refusal })

export type StackChanges = Infer<typeof StackChanges>
export const StackChanges = object({ ...PLAN, Revision }, DETAILS)

export type StackJson = Infer<typeof StackJson>
const StackJson = object({ Name: text, Revision, ...OBJECTS }, { Registries: list(LoginJson) })

export const ROUTE_FIELDS = {
  Service: about(text, 'as the Compose file names it'),
  Route: about(text, 'HOST[/PATH][:PORT] and its options'),
}

export type RouteEdit = Infer<typeof RouteEdit>
export const RouteEdit = some({
  Add: about(list(object(ROUTE_FIELDS)), 'each replaces a route with the same host and path'),
  Remove: about(texts, 'the names of routes'),
})

export const ExpiresSeconds = about(
  count,
  'makes the stack a preview, which removes itself after this time',
)
const DataFrom = about(text, 'the stack of whose volumes a new preview gets copies')
const DATA_OPTIONS = {
  DataAtMs: about(count, 'take the data from this time or before it, in milliseconds since 1970'),
  AllowOutbound: about(flag, 'lets a preview with data reach the outside'),
  AllowUncleaned: about(flag, 'lets a preview get copies that no cleaning job mounts'),
  AllowInconsistent: about(flag, 'lets a preview get copies from different instants'),
  AllowShared: about(flag, 'lets a preview use external volumes, networks and secrets'),
  Public: about(flag, "lets visitors see the stack's copied data without a password"),
}

const ECHOED = 'changes nothing, so that a client can send back what `GET /stacks/:name` returns'

const KeepGuards = about(flag, 'refuse to lift or bypass a guard, or to change a login service')

export type DeploymentBody = Infer<typeof DeploymentBody>
export const DeploymentBody = some({
  ...OBJECTS,
  Name: about(text, ECHOED),
  Revision: about(integer, ECHOED),
  Registries: about(list(LoginJson), ECHOED),
  Files,
  Prune: flag,
  KeepGuards,
  LeaveVolumes,
  NoRollback: about(flag, 'keeps the managers from rolling the deployment back if it fails'),
  Atomic: about(flag, 'makes the managers undo every failure, and remove a new stack that fails'),
  TimeoutSeconds: about(count, 'fails an atomic deployment that is not verified in this time'),
  ExpectedRevision: integer,
  RouteEdit: about(RouteEdit, 'changes the routes that the stack remembers'),
  ExpiresSeconds,
  DataFrom,
  ...DATA_OPTIONS,
  MakePreview: about(flag, 'lets a stack that exists become a preview'),
  EnvRevision: about(count, 'the revision of the stored variables that the specs were made with'),
})

export type RevisionJson = Infer<typeof RevisionJson>
export const RevisionJson = object(
  {
    Revision: integer,
    Author: about(text, 'empty for the managers, or if it is not known'),
    Result: choice('succeeded', 'failed', 'unfinished', 'unknown'),
    RollbackTarget: about(flag, 'whether a rollback restores it'),
    Restorable: about(flag, 'whether a rollback can be asked to restore it'),
    Changes: texts,
  },
  {
    CreatedAt: time,
    Files: about(integer, 'for a stack: the number of stored Compose files'),
    Verification: VerificationJson,
  },
)

export const revision = about(count, 'the last one that worked if absent')

const expected = about(revision, 'refuse unless this is the newest revision')
const refusals = { 404: 'there is no such stack' }
const ROLLBACK = {
  query: some({ revision, expected }),
  reply: StackChanges,
  refusals: { 400: 'the revision is not a number', ...refusals },
}
const EDIT = {
  body: object({ File: text }, { Expect: integer, Prune: flag, LeaveVolumes }),
  reply: object({ ...PLAN, Revision, Notices: about(texts, 'such as unused keys') }, DETAILS),
  refusals: { 400: 'the file is invalid or too large, and the stack was not changed' },
} as const

export const STACKS = {
  'GET /stacks': {
    id: 'listStacks',
    permission: 'stack:read',
    summary: 'All stacks by name, including those created by Docker clients',
    reply: list(
      object(
        { Name: text, Services: integer, Revision, UpdatedAt: time },
        { Preview: PreviewJson },
      ),
    ),
  },
  'GET /stacks/:name': {
    id: 'showStack',
    permission: 'stack:read',
    summary: 'The objects of a stack in the format of a deployment, without the data of secrets',
    reply: StackJson,
    refusals,
  },
  'POST /stacks/:name/build': {
    id: 'buildStackImage',
    permission: 'stack:update',
    summary:
      "Builds an image that only this stack owns, from the archive in the body. The parameters and the output are those of Docker's POST /build.",
    query: some({
      t: about(texts, 'the names; NAME becomes tsswarm.NAME:tsswarm-stack.STACK'),
      dockerfile: text,
      target: text,
      platform: text,
      buildargs: about(text, 'a JSON object'),
      labels: about(text, 'a JSON object'),
      ulimits: about(text, 'a JSON array'),
      extrahosts: texts,
      shmsize: count,
      networkmode: about(text, 'default or none, or host with the grant host-network'),
      foreign: about(
        flag,
        "the build uses another token's input, so it gets none of the caller's grants",
      ),
      nocache: flag,
      pull: flag,
      q: about(flag, 'send the output only if the build fails'),
      version: about(text, "2 for BuildKit's rules"),
      remote: about(text, 'tsswarm-inputs if a line with secrets comes before the archive'),
    }),
    lines: unchecked<Json>({ type: 'object' }),
    refusals: { 400: 'a parameter or the Dockerfile is invalid' },
    isPatient: true,
    isStreamed: true,
    refusesUnknownParameters: true,
  },
  'POST /stacks/:name': {
    id: 'deployStack',
    permission: 'stack:update',
    summary: 'Creates or changes all objects of a stack in one step',
    query: some({ plan: about(flag, 'only return what would change') }),
    body: DeploymentBody,
    reply: StackChanges,
    refusals: { 400: 'an object is invalid, and nothing was changed' },
  },
  'POST /stacks/:name/preview': {
    id: 'previewStackRevision',
    permission: 'stack:update',
    summary:
      'Creates this preview from the services, secrets and data of the stack DataFrom, without a Compose file',
    query: some({ plan: about(flag, 'only return what would change') }),
    body: object(
      { DataFrom, ExpiresSeconds },
      {
        Revision: about(count, 'the revision of that stack; its present services if absent'),
        ...DATA_OPTIONS,
        RouteEdit: about(RouteEdit, "the preview's routes; it gets none of the source's"),
        LeaveVolumes: about(texts, 'the volumes that begin without a copy'),
        CopySecrets: about(
          flag,
          "lets the preview get the source's variables, secrets and configs",
        ),
      },
    ),
    reply: StackChanges,
    refusals: { 400: 'the preview cannot get its data', 404: 'there is no such stack or revision' },
  },
  'DELETE /stacks/:name': {
    id: 'removeStack',
    permission: 'stack:delete',
    summary: 'Removes all objects of a stack, and waits until its tasks have left its networks',
    query: some({ expected }),
    reply: StackChanges,
    refusals: ROLLBACK.refusals,
    isPatient: true,
  },
  'POST /stacks/:name/expire': {
    id: 'expireStack',
    permission: 'stack:delete',
    summary: 'Removes a preview now, with the volumes that it has created, and waits for that',
    reply: object({
      Name: text,
      Result: about(
        choice('removed', 'ending', 'absent'),
        'it is gone, the managers go on removing it, or there was no such stack',
      ),
      ...NOTES,
    }),
    isPatient: true,
  },
  'POST /stacks/:name/password': {
    id: 'renewStackPassword',
    permission: 'stack:update',
    summary: "Gives a stack's copied data a new password, also if it was public",
    reply: object({ Name: text, ...NOTES }, { Password }),
    refusals: { 404: "the stack has no copy of another stack's data" },
  },
  'DELETE /stacks/:name/expiry': {
    id: 'keepStack',
    permission: 'stack:update',
    summary: 'Makes a preview an ordinary stack, which does not expire',
    reply: object({ Name: text, ...NOTES }),
    refusals: { 404: 'the stack is no preview' },
  },
  'POST /stacks/:name/rollback': {
    id: 'rollBackStack',
    permission: 'stack:update',
    summary: 'Deploys an earlier revision again',
    ...ROLLBACK,
    query: some({
      revision,
      expected,
      automatic: about(
        flag,
        "opens nothing and keeps a database's new image, as the managers' rollback does",
      ),
      keepguards: KeepGuards,
    }),
  },
  'POST /stacks/:name/rollback/plan': {
    id: 'planStackRollback',
    permission: 'stack:update',
    summary: 'What a rollback would change',
    ...ROLLBACK,
  },
  'GET /stacks/:name/history': {
    id: 'showStackHistory',
    permission: 'stack:read',
    summary: 'The stored revisions of a stack, newest first',
    reply: list(RevisionJson),
    refusals,
  },
  'GET /stacks/:name/file': {
    id: 'showStackFile',
    permission: 'stack:read',
    summary: 'A Compose file for a running stack, without the data of secrets',
    reply: object({ File: text, Revision, Notices: about(texts, 'settings that the file lacks') }),
    refusals,
  },
  'GET /stacks/:name/original': {
    id: 'showOriginalStackFiles',
    permission: 'stack:update',
    summary: 'The Compose files as they were deployed. They can hold passwords that no spec shows.',
    query: some({ revision: about(revision, 'the newest if absent') }),
    reply: object({
      Revision: integer,
      Files,
      Obstacle: about(text, 'why the text alone cannot be deployed again; empty if it can'),
    }),
    refusals: { 400: 'the revision is not a number', 404: 'there is no such stack or revision' },
  },
  'POST /stacks/:name/file/plan': {
    id: 'planStackFile',
    permission: 'stack:update',
    summary: 'What the deployment of a Compose file would change',
    ...EDIT,
  },
  'POST /stacks/:name/file/deploy': {
    id: 'deployStackFile',
    permission: 'stack:update',
    summary: 'Creates or changes a stack from a Compose file',
    ...EDIT,
  },
} as const satisfies Operations
