/** Finds the bind mounts whose source is on the client's machine, such as `./app.conf`. */
import { homedir } from 'node:os'
import { posix } from 'node:path'
import { mapOrRefuse } from '../../../lib/compose/faults/refusal-list.ts'
import { findNode, itemsOf } from '../../../lib/compose/node.ts'
import { AUTOSCALE_LABEL } from '../../../lib/docker/autoscale-label.ts'
import { FILES_LABEL } from '../../../lib/docker/labels.ts'
import { CONTAINER } from '../../../lib/docker/spec-paths.ts'
import type { SwarmError } from '../../../lib/errors.ts'
import { at, type Json, listAt, numberAt, textAt } from '../../../lib/json/json.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import { locateFile } from '../../../rules/file-target.ts'
import { findServiceKey, note, type StackContext } from '../../../rules/stack/mapping.ts'
import { withSlashes } from '../../local-files.ts'
import { isWithin } from './read-source.ts'

export const MOUNTS: readonly string[] = [...CONTAINER, 'Mounts']

export type Bind = {
  readonly spec: Json
  readonly mount: Json
  /** The key of the service in the Compose file. */
  readonly key: string
  readonly source: string
  /** The way from the project's folder or from `~` to the source, which is the same in every checkout. */
  readonly path: string
  /** The source's name in messages. */
  readonly shown: string
  readonly target: string
  readonly isReadOnly: boolean
  readonly isInHome: boolean
  readonly say: (text: string) => void
  readonly refuse: (reason: string) => SwarmError
}

export function listBinds(spec: Json, context: StackContext): readonly Bind[] {
  const { project, stack, repository, notes } = context
  const key = findServiceKey(project, stack, textAt(spec, 'Name')) ?? ''
  const written = itemsOf(findNode(project.source, 'services', key, 'volumes'))
  return mapOrRefuse(written, (item, index): readonly Bind[] => {
    const node = findNode(item, 'source')
    const origin = node?.kind === 'value' ? node.origin : undefined
    const target = textAt(listAt(project.model, 'services', key, 'volumes')[index], 'target')
    const mount = listAt(spec, ...MOUNTS).find((each) => textAt(each, 'Target') === target)
    if (origin === undefined || textAt(mount, 'Type') !== 'bind') return []
    const source = textAt(mount, 'Source')
    const place = ['services', key, 'volumes', String(index)]
    if (repository !== undefined && (origin === 'home' || !isWithin(source, repository)))
      throw project.refuse(
        place,
        'the source is outside of the repository: for a folder of the node, write an absolute path',
      )
    const inHome = origin === 'home' ? findSubpath(source, withSlashes(homedir())) : undefined
    const path = inHome === undefined ? posix.relative(project.folder, source) : `~/${inHome}`
    const { shown } = locate(path, project.folder)
    const bind: Bind = {
      spec,
      mount,
      key,
      source,
      path,
      shown,
      target,
      isReadOnly: at(mount, 'ReadOnly') === true,
      isInHome: origin === 'home',
      say: (text) => note({ notes, name: key }, shown, text),
      refuse: (reason) => project.refuse(place, `${shown} ${reason}`),
    }
    return [bind]
  }).flat()
}

/** Returns where a `Bind.path` leads, and its name in messages. */
export function locate(path: string, project: string): Pick<Bind, 'source' | 'shown'> {
  if (path.startsWith('~/')) return { source: withSlashes(homedir()) + path.slice(1), shown: path }
  const source = posix.join(project, path)
  return { source, shown: path.startsWith('..') ? source : `./${path}` }
}

/** Returns whether a `Bind.path` is a hidden one of the home. These hold keys, so they are never sent. */
export function isHidden(path: string): boolean {
  return path.startsWith('~/.')
}

/** Returns the paths at which the service has mounts, secrets and configs. */
export function listTargets(spec: Json): readonly string[] {
  return [...listAt(spec, ...MOUNTS).map((each) => textAt(each, 'Target')), ...listFiles(spec)]
}

export function isGlobal({ spec }: Pick<Bind, 'spec'>): boolean {
  return at(spec, 'Mode', 'Global') !== undefined
}

/** Returns whether the service can have several tasks. */
export function isSpread({ spec }: Pick<Bind, 'spec'>): boolean {
  return (
    isGlobal({ spec }) ||
    at(spec, 'Labels', AUTOSCALE_LABEL) !== undefined ||
    numberAt(spec, 'Mode', 'Replicated', 'Replicas') > 1
  )
}

export function findDeployedSpec({ spec }: Pick<Bind, 'spec'>, deployed: readonly Json[]): Json {
  return deployed.find((each) => textAt(each, 'Name') === textAt(spec, 'Name'))
}

/** Returns whether the deployed service has got files of the project for this mount. */
export function wasSent(bind: Bind, deployed: readonly Json[]): boolean {
  const before = findDeployedSpec(bind, deployed)
  const mount = listAt(before, ...MOUNTS).find((each) => textAt(each, 'Target') === bind.target)
  if (at(mount, 'VolumeOptions', 'Labels', FILES_LABEL) !== undefined) return true
  if (mount === undefined) return listFiles(before).includes(bind.target)
  const isInside = (path: string): boolean => findSubpath(path, bind.target) !== undefined
  return textAt(mount, 'Type') === 'tmpfs' && listFiles(before).some(isInside)
}

export function describeLostFiles(isMissing: boolean): string {
  const what = isMissing ? 'does not exist' : 'has no files'
  return `${what}, but the service has files from it: restore or build them, or remove the mount`
}

function listFiles(spec: Json): readonly string[] {
  const filesOf = (kind: 'secret' | 'config', member: string): readonly string[] =>
    listAt(spec, ...CONTAINER, member).map((each) =>
      locateFile(kind, { target: textAt(each, 'File', 'Name') }),
    )
  return [...filesOf('secret', 'Secrets'), ...filesOf('config', 'Configs')]
}
