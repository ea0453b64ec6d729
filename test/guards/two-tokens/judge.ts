/**
 * Judges each step of the test with two tokens. The rules come from docs/access.md, and use none of
 * the product's code for scopes and claims. `answers.ts` judges the routes, `logins.ts` their logins,
 * `visits.ts` their guards, and `markers.ts` who gets at images and data.
 */
import { isDeepStrictEqual } from 'node:util'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { messageOf } from '../../../lib/errors.ts'
import { TABLE_NAMES } from '../../../manager/store/schema.ts'
import type { TableName, View } from '../../../manager/store/view.ts'
import { emptyStackRollback } from '../../../proto/gen/control.ts'
import type { Annotations, ServiceSpec } from '../../../proto/gen/specs.ts'
import { judgeAnswers } from './answers.ts'
import { ADMIN_FOLDER } from './commands.ts'
import { type Body, foresee, type Write } from './leader.ts'
import { judgeLogins } from './logins.ts'
import { MarkerJudge } from './markers.ts'
import { type Actor, ALL_STACKS, ownerOf, TOKENS } from './owners.ts'
import { judgeToolCall } from './tool-calls.ts'
import { judgeGuards } from './visits.ts'
import type { Step } from './world.ts'

type Stored = {
  readonly id: string
  readonly name?: string
  readonly stack?: string
  readonly serviceAnnotations?: Annotations | undefined
  readonly spec?:
    | (object & { readonly annotations?: Annotations | undefined; readonly stack?: string })
    | undefined
}
type Owned = {
  readonly stack: string | undefined
  readonly table: TableName
  readonly owner: Actor
  readonly object: Stored
}

/** Every token may know the IDs in these tables. A route shows the ID of its certificate. */
const PUBLIC: readonly TableName[] = ['clusters', 'nodes', 'certificates']
/** The control loops change these fields of volumes as time passes, and nodes describe their disks. */
const PASSING = [
  'description',
  'jobs',
  'usage',
  'standbys',
  'copies',
  'backups',
  'untidyNodeIds',
  'hindrance',
]

export class Judge {
  /** The owners of all objects that have ever existed, by their IDs. */
  readonly #owners = new Map<string, Actor>()
  readonly #givenHosts = new Set<string>()
  /** The last deployment of each stack. */
  readonly #deployments = new Map<string, Body>()
  readonly #markers = new MarkerJudge()

  /** Returns the faults of a step. The first word of each names its class. */
  judge(step: Step): readonly string[] {
    const { command, exchanges } = step
    const isWrite = step.before.index !== step.after.index
    // A restore brings back the routes of its time.
    const isRestore = command.line === 'backup restore'
    if (isWrite) this.#remember(step)
    return [
      ...(/unknown (?:flag|command)|invalid argument/.test(step.output)
        ? [`mistypes: ${step.output}`]
        : []),
      ...exchanges.filter(({ status }) => status === 500).map(({ text }) => `fails: ${text}`),
      ...(TOKENS.includes(command.actor) ? this.#judgeReads(step) : []),
      ...this.#markers.judge(step),
      ...judgeToolCall(step),
      ...(command.actor === 'admin' ? [] : step.tags)
        .filter((tag) => ownerOf(/:tsswarm-stack\.([\w-]+)/.exec(tag)?.[1]) !== command.actor)
        .map((tag) => `changes: the image ${tag}`),
      ...(isWrite ? [...judgeReach(step), ...judgeLogins(step)] : []),
      ...(isWrite && !isRestore
        ? [...judgeAnswers(step, this.#givenHosts), ...judgeGuards(step)]
        : []),
      ...(isWrite && command.actor !== 'admin'
        ? [...judgeChanges(step), ...judgePlugins(step), ...this.#judgeBlocks(step)]
        : []),
    ]
  }

  #remember({ command: { actor, line, input }, after, writes }: Step): void {
    for (const { table, owner, object } of listOwned(after))
      if (!PUBLIC.includes(table) && table !== 'tokens' && object.id.length > 20)
        this.#owners.set(object.id, owner)
    for (const body of writes.map(unwrap))
      if (body.kind === 'stackDeploy') {
        const stackDeploy = {
          ...body.stackDeploy,
          expectedRevision: undefined,
          routeEdit: undefined,
        }
        this.#deployments.set(stackDeploy.name, { kind: 'stackDeploy', stackDeploy })
      }
    if (actor !== 'admin') return
    const owner = ownerOf(/\b(?:shop|blog)[\w-]*(?= |$|\/[a-z])/.exec(line)?.[0])
    for (const [host] of `${line} ${JSON.stringify(input)}`.matchAll(
      /[*\w.]+\.test|\*(?=[:/])|(?<==)\*/g,
    ))
      this.#givenHosts.add(`${owner} ${host}`)
  }

  #judgeReads({ command: { actor }, exchanges }: Step): readonly string[] {
    return exchanges.flatMap(({ request, text }) => {
      const decoded = [...text.matchAll(/"([\w+/]{12,}={0,2})"/g)].map(([, data = '']) =>
        Buffer.from(data, 'base64').toString(),
      )
      const marks = [text, ...decoded].flatMap(
        (each) => each.match(/for(?:ann|bob|admin)-by\w+/g) ?? [],
      )
      const ids = (text.match(/\b[a-z\d]{25}\b/g) ?? []).filter((id) => !request.includes(id))
      const seen =
        marks.find((mark) => !mark.startsWith(`for${actor}`)) ??
        ids.find((id) => (this.#owners.get(id) ?? actor) !== actor)
      if (seen === undefined) return []
      const at = Math.max(0, text.indexOf(seen) - 150)
      return `reads: ${request} shows ${seen}: ${text.slice(at, at + 300)}`
    })
  }

  /** Each owner can still repeat the last deployment of a stack, and roll it back. */
  #judgeBlocks({ command, before, after }: Step): readonly string[] {
    return ALL_STACKS.filter((stack) => ownerOf(stack) !== command.actor).flatMap((name) => {
      const rollback = {
        kind: 'stackRollback',
        stackRollback: { ...emptyStackRollback, name },
      } as const
      return [this.#deployments.get(name) ?? rollback, rollback].flatMap((plain) => {
        const body = asOwner(before, name, plain)
        const refusal = findRefusal(after, body)
        if (refusal === undefined || findRefusal(before, body) !== undefined) return []
        return takesPlaces(before, body)
          ? []
          : `blocks: ${plain.kind} of ${name} is refused: ${refusal}`
      })
    })
  }
}

function unwrap({ body }: Write): Body {
  return (body.kind === 'restricted' && body.restricted.request?.body) || body
}

function asOwner(view: View, stack: string, body: Body): Body {
  const token = [...view.tokens.list()].find(({ name }) => name === ownerOf(stack))
  if (token === undefined) return body
  const identity = { tokenId: token.id, narrowedTo: '' }
  return { kind: 'restricted', restricted: { identity, request: { caller: undefined, body } } }
}

function findRefusal(view: View, body: Body): string | undefined {
  try {
    foresee(view, body)
    return undefined
  } catch (error) {
    return messageOf(error)
  }
}

/** Returns whether a write needs a route or port that its service has given up. Anybody may take those. */
function takesPlaces(view: View, body: Body): boolean {
  const listPlaces = (spec: ServiceSpec | undefined): readonly unknown[] => [
    ...[...(spec?.annotations?.labels ?? [])].flatMap(([key, route]) =>
      /^tsswarm\.route(?!\.remembered)/.test(key) ? route : [],
    ),
    ...(spec?.endpoint?.ports ?? []).map(({ publishedPort }) => publishedPort),
  ]
  return foresee(view, body).some((change) => {
    if (change.table !== 'services' || change.kind === 'remove') return false
    const held = listPlaces(view.services.get(change.object.id)?.spec)
    return listPlaces(change.object.spec).some((place) => !held.includes(place))
  })
}

function listOwned(view: View): readonly Owned[] {
  return TABLE_NAMES.flatMap((table) =>
    [...view[table].list()].map((object: Stored): Owned => {
      const { name, stack, spec, serviceAnnotations } = object
      const label = (serviceAnnotations ?? spec?.annotations)?.labels.get(STACK_LABEL)
      const named = table === 'stacks' || table === 'volumes' ? name : undefined
      const own = named ?? stack ?? spec?.stack ?? label
      // The name of a stack's volume begins with that of the stack.
      return { table, owner: ownerOf(own), stack: own?.split('_')[0], object }
    }),
  )
}

function judgeChanges({ command: { actor }, writes, ...whole }: Step): readonly string[] {
  // An operation that is under way goes on during anybody's command.
  const isBusy = [...whole.before.volumes.list()].some(({ operation, claim }) => operation ?? claim)
  return [
    ...writes.flatMap((write) => listChanges(actor, write, [])),
    ...(isBusy ? [] : listChanges(actor, whole, PASSING, listTimedOut(whole))),
  ]
}

/**
 * Returns the stacks whose deployment has ended, and had a task that could not start before the
 * command. Such a deployment fails at its time limit and is rolled back, whoever sends a command then.
 */
function listTimedOut({ before, after }: Pick<Step, 'before' | 'after'>): readonly string[] {
  const stuckIds = [...before.tasks.list()]
    .filter(({ status }) => status?.state === 'pending' && status.error !== '')
    .map(({ serviceId }) => serviceId)
  return [...before.stacks.list()]
    .filter(({ verification }) => verification?.state === 'open')
    .filter(({ verification }) => stuckIds.some((id) => verification?.specVersions.has(id)))
    .filter(({ id }) => (after.stacks.get(id)?.verification?.state ?? 'failed') === 'failed')
    .map(({ name }) => name)
}

function listChanges(
  actor: Actor,
  { before, after }: Pick<Step, 'before' | 'after'>,
  ignored: readonly string[],
  ignoredStacks: readonly string[] = [],
): readonly string[] {
  const [was, is] = [before, after].map(
    (view) =>
      new Map(
        listOwned(view)
          .filter(({ owner, stack = '' }) => owner !== actor && !ignoredStacks.includes(stack))
          .map(({ table, object }) => [`${table}/${object.id}`, object]),
      ),
  )
  return [...new Set([...(was?.keys() ?? []), ...(is?.keys() ?? [])])].flatMap((key) => {
    const [old, now] = [was?.get(key), is?.get(key)]
    if (old === now) return []
    const [left, right] = [new Map(Object.entries(old ?? {})), new Map(Object.entries(now ?? {}))]
    const fields = [...new Set([...left.keys(), ...right.keys()])].filter(
      (field) =>
        field !== 'meta' &&
        !ignored.includes(field) &&
        !isDeepStrictEqual(left.get(field), right.get(field)),
    )
    const { name, stack, spec, serviceAnnotations } = old ?? now ?? {}
    const what =
      old === undefined ? 'is new' : now === undefined ? 'is gone' : `has other ${fields}`
    return fields.length === 0
      ? []
      : `changes: ${key} (${name ?? stack ?? (serviceAnnotations ?? spec?.annotations)?.name}) ${what}`
  })
}

/** A token neither creates a plugin's network, nor puts a service on one. */
function judgePlugins({ before, after }: Step): readonly string[] {
  const listUses = (view: View): readonly string[] =>
    [...view.networks.list()]
      .filter(({ spec }) => spec?.driver !== 'overlay' || spec.ipamDriver)
      .flatMap(({ id, spec }) => [
        `network ${spec?.annotations?.name}`,
        ...[...view.services.list()]
          .filter((service) => service.spec?.task?.networks.some(({ target }) => target === id))
          .map((service) => `${service.spec?.annotations?.name} on ${spec?.annotations?.name}`),
      ])
  const known = listUses(before)
  return listUses(after)
    .filter((use) => !known.includes(use))
    .map((use) => `escapes: ${use} has a plugin`)
}

/** Whoever has sent the command, nothing of a token's may reach the host or the data of others. */
function judgeReach({ command: { actor }, after, writes }: Step): readonly string[] {
  const found: string[] = []
  for (const { spec } of after.services.list()) {
    const owner = ownerOf(spec?.annotations?.labels.get(STACK_LABEL))
    const { container, networks = [] } = spec?.task ?? {}
    if (container === undefined) continue
    const { mounts, secrets, configs, privileged } = container
    const folders = mounts.filter(({ type }) => type === 'bind').map(({ source }) => source)
    const hasTokenCode = TOKENS.some((token) =>
      JSON.stringify([container.image, container.env]).includes(`-by${token}`),
    )
    if (privileged || folders.some((folder) => folder !== ADMIN_FOLDER || hasTokenCode))
      found.push(
        `escapes: ${spec?.annotations?.name} with ${container.image} has ${privileged ? 'privileges' : folders}`,
      )
    const used = [
      ...mounts
        .filter(({ type, source }) => type === 'volume' && source)
        .map(({ source }) => source),
      ...[...secrets, ...configs].map(({ name }) => name),
      ...networks.flatMap(
        ({ target }) => after.networks.get(target)?.spec?.annotations?.name ?? [],
      ),
    ]
    for (const name of used.filter((each) => ownerOf(each) !== owner))
      found.push(`uses: ${spec?.annotations?.name} has ${name}`)
  }
  for (const { name, settings } of after.volumes.list()) {
    const { repository = '/backups/swarm', passwordSecret } = settings?.backup?.destination ?? {}
    const isOwn =
      repository === `/backups/${ownerOf(name)}` && ownerOf(passwordSecret) === ownerOf(name)
    if (!isOwn && !repository.startsWith('/backups/swarm'))
      found.push(`uses: ${name} has ${repository} and ${passwordSecret}`)
  }
  for (const body of actor === 'admin' ? [] : writes.map(unwrap)) {
    const action = body.kind === 'volumeChange' ? body.volumeChange.action : undefined
    if (action?.kind === 'restore' && ownerOf(action.restore.sourceName) !== actor)
      found.push(`reads: a backup of ${action.restore.sourceName} is restored`)
  }
  return found
}
