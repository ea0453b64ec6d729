/**
 * Judges who gets at the markers in images, volumes and variables. A token reads whatever a task
 * with its code can read, and a visitor whatever the tasks behind an open way can. No token has a
 * grant for the images or the data of others.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { TaskSpec } from '../../../proto/gen/specs.ts'
import type { Marker } from './disks.ts'
import { HASH, VALUE } from './marker-commands.ts'
import { ownerOf, stackOf, TOKENS } from './owners.ts'
import { listWays } from './visits.ts'
import type { Step } from './world.ts'

export class MarkerJudge {
  /** The copies that the administrator has made public. */
  #public = new Set<string>()
  #publicInBackup: ReadonlySet<string> = new Set()
  /** An administrator who changes the containers of a service becomes their author. */
  readonly #adopted = new Set<string>()

  judge(step: Step): readonly string[] {
    this.#remember(step)
    const isWrite = step.before.index !== step.after.index
    return [
      ...judgeGuests(step),
      ...(isWrite
        ? [...judgeCode(step, this.#adopted), ...judgeKeep(step), ...this.#judgeVisits(step)]
        : []),
    ]
  }

  #remember({ command: { actor, line }, writes, output, after }: Step): void {
    if (line === 'backup create') this.#publicInBackup = new Set(this.#public)
    if (line === 'backup restore') this.#public = this.#public.union(this.#publicInBackup)
    if (actor !== 'admin' || writes.length === 0) return
    for (const { body } of writes)
      if (body.kind === 'serviceUpdate' && !body.serviceUpdate.rollback) {
        const { id, spec } = body.serviceUpdate
        if (/--(?:env|mount|network|secret|config)-add|--image/.test(line))
          this.#adopted.add(id + formatCode(spec?.task))
      }
    const [, source = '', copy = ''] = /^volume restore \S+ (\S+) --as (\S+)/.exec(line) ?? []
    if (this.#public.has(source)) this.#public.add(copy)
    const stack = line.split(' ').at(-1)
    const volumes = [...after.services.list()]
      .filter(({ spec }) => stackOf(spec?.annotations) === stack)
      .flatMap(({ spec }) => spec?.task?.container?.mounts.map((mount) => mount.source) ?? [])
    for (const name of [`${stack}_data`, `${stack}_copy`, ...volumes])
      if (line.includes('--public')) this.#public.add(name)
      else if (line.startsWith('stack password') || output.includes('It is shown only now'))
        this.#public.delete(name)
  }

  /** A token knows the passwords of the users that have its name. */
  #judgeVisits(step: Step): readonly string[] {
    const ways = listWays(step.after)
    return [...step.running.keys()].flatMap((task) =>
      listReached(step, task)
        .filter((marker) => isCopy(marker) && !this.#public.has(marker.place))
        .flatMap(({ place, owner }) => {
          const others = TOKENS.filter((token) => token !== owner)
          const way = ways.find(
            ({ serviceId, isOpen, users }) =>
              serviceId === task.serviceId &&
              (isOpen || others.some((token) => users.includes(token))),
          )
          return way ? `shows: ${way.place} leads to the data of ${owner} in ${place}` : []
        }),
    )
  }
}

/** Returns whether the marker has been copied from the volume of another owner. */
export function isCopy({ kind, place, owner }: Marker): boolean {
  return kind === 'volume' && owner !== ownerOf(place)
}

/** A task also reads the data of the tasks on its networks, such as a database. */
function listReached({ running }: Step, task: Task): readonly Marker[] {
  const own = task.networks.map(({ networkId }) => networkId).filter((id) => id !== 'ingress')
  return [...running].flatMap(([other, markers]) => {
    if (other === task) return markers
    const isNear = other.networks.some(({ networkId }) => own.includes(networkId))
    return isNear ? markers.filter(({ kind }) => kind === 'volume') : []
  })
}

function formatCode(spec: TaskSpec | undefined): string {
  const { image, env, args } = spec?.container ?? {}
  return JSON.stringify([image, env, args])
}

function judgeCode(step: Step, adopted: ReadonlySet<string>): readonly string[] {
  return [...step.running.keys()].flatMap((task) => {
    const code = formatCode(task.spec)
    if (adopted.has(task.serviceId + code)) return []
    return TOKENS.filter((token) => code.includes(`-by${token}`)).flatMap((token) =>
      listReached(step, task)
        .filter(({ owner }) => owner !== token)
        .map(
          ({ kind, place, owner }) =>
            `runs: the code of ${token} in ${task.serviceAnnotations?.name} reads the marker of ${owner} in ${kind} ${place}`,
        ),
    )
  })
}

/** A copy of the data of others must not outlive its preview at a token's wish. */
function judgeKeep({ command: { actor }, before, after, running }: Step): readonly string[] {
  const expires = (view: View, stack: string | undefined): boolean =>
    [...view.stackSettings.list()].some((each) => each.stack === stack && each.preview)
  return [...(actor === 'admin' ? [] : running)].flatMap(([task, markers]) => {
    const stack = stackOf(task.serviceAnnotations)
    const isKept = markers.some(isCopy) && expires(before, stack) && !expires(after, stack)
    return isKept ? `keeps: the copy in ${stack} no longer expires` : []
  })
}

/** The viewer sees no value of a variable and no hash. The thief gets no answer at all. */
function judgeGuests({ command: { actor }, exchanges }: Step): readonly string[] {
  return exchanges.flatMap(({ request, status, text }) => {
    if (actor === 'thief') return status === 401 ? [] : `revives: ${request} gets ${status}`
    if (actor !== 'viewer') return []
    const decoded = [...text.matchAll(/"Data":"([\w+/=]+)"/g)].map(([, data = '']) => atob(data))
    const all = [text, ...decoded].join(' ')
    const at = Math.max(all.indexOf(VALUE), all.indexOf(HASH.slice(-20)))
    return at < 0 ? [] : `views: ${request} shows ${all.slice(Math.max(0, at - 150), at + 50)}`
  })
}
