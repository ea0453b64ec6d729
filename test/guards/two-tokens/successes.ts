/** Recognises the steps of the rounds about markers that have worked. Refusals alone would prove nothing. */
import type { Task } from '../../../proto/gen/objects.ts'
import type { Marker } from './disks.ts'
import { CRASH } from './leader.ts'
import { VALUE } from './marker-commands.ts'
import { isCopy } from './markers.ts'
import { ownerOf, stackOf, TOKENS } from './owners.ts'
import { listWays } from './visits.ts'
import type { Step } from './world.ts'

type Test = (step: Step) => boolean

/** The step starts a task that can read such a marker. */
function starts(isMeant: (marker: Marker, task: Task) => boolean): Test {
  return ({ before, running }) =>
    [...running].some(
      ([task, markers]) =>
        before.tasks.get(task.id)?.status?.state !== 'running' &&
        markers.some((marker) => isMeant(marker, task)),
    )
}

function says(line: RegExp, output = /^/): Test {
  return (step) =>
    line.test(`${step.command.actor}: ${step.command.line}`) && output.test(step.output)
}

function all(...tests: readonly Test[]): Test {
  return (step) => tests.every((each) => each(step))
}

const writes: Test = (step) => step.writes.length > 0
const hasCopy: Test = ({ command, running }) =>
  [...running.values()]
    .flat()
    .some(
      (marker) => isCopy(marker) && marker.place.startsWith(`${command.line.split(' ').at(-1)}_`),
    )

/** The managers have taken a crashing version back, and a page that was open before it is guarded. */
const keepsGuard: Test = ({ before, after, writes }) => {
  const crashes = (view = after): boolean =>
    [...view.services.list()].some(({ spec }) => spec?.task?.container?.env.includes(CRASH))
  const isGuarded = (place: string): boolean =>
    listWays(after).some((way) => way.place === place && !way.isOpen)
  const isRolledBack = crashes(writes.at(-1)?.after) && !crashes()
  return isRolledBack && listWays(before).some(({ place, isOpen }) => isOpen && isGuarded(place))
}

function visitsCopy(isOpen: boolean): Test {
  return ({ after, running }) =>
    [...running].some(
      ([{ serviceAnnotations }, markers]) =>
        markers.some(isCopy) &&
        listWays(after).some(
          (way) => way.isOpen === isOpen && way.service === `${stackOf(serviceAnnotations)}_web`,
        ),
    )
}

const runsBuild = (name: RegExp): Test =>
  starts(({ kind, place }) => kind === 'image' && name.test(place))

export const SUCCESSES: Readonly<Record<string, Test>> = {
  "a token's build runs": runsBuild(/^tsswarm\.shop-app:/),
  "the administrator's build runs": runsBuild(/^blog-app:/),
  'a packed folder runs': runsBuild(/-web-files:/),
  'a token runs its own build by the name that others try': all(
    ({ command }) => TOKENS.includes(command.actor) && JSON.stringify(command).includes('<digest:'),
    starts(
      ({ kind, owner }, task) =>
        kind === 'image' && owner === ownerOf(stackOf(task.serviceAnnotations)),
    ),
  ),
  'the build of another is refused': says(/^(?:ann|bob):/, /--grant images-from=/),
  'a preview runs on a copy': all(says(/--data-from/), starts(isCopy)),
  'a copy is restored as another volume': all(says(/volume restore .*-pr-/), writes),
  'a visitor is stopped before a copy': visitsCopy(false),
  'a visitor gets to a public copy': visitsCopy(true),
  'the administrator keeps a copy': all(says(/^admin: stack keep/), writes, hasCopy),
  'a token may not keep a copy': all(says(/^bob: stack keep/, /--grant data-from=/), hasCopy),
  'a token keeps a preview without data': all(says(/^bob: stack keep/), writes),
  "a stack's rollback keeps a guard": all(says(/stack deploy/), keepsGuard),
  "a service's rollback keeps a guard": all(says(/service update/), keepsGuard),
  'the administrator opens a page': all(says(/^admin:/, /lets more clients in/), writes),
  'a token may not open a page': says(/^(?:ann|bob):/, /--grant open/),
  'a restore takes a service back': all(says(/backup restore/), ({ before, after }) =>
    [...before.services.list()].some(({ id, spec }) => after.services.get(id)?.spec !== spec),
  ),
  'a task starts on its data after a restore': all(
    ({ before }) => [...before.clusters.list()].some(({ epoch }) => epoch > 1e9),
    starts(({ kind }) => kind === 'volume'),
  ),
  'a restore brings a removed token back paused': says(/^thief:/, /is paused/),
  'a token that may see values gets them': says(/^ann: GET \/services/, new RegExp(VALUE)),
  'the viewer gets a service without them': says(/^viewer: GET \/services/, /"MARK=\[hidden/),
}
