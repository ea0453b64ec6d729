/**
 * Builds the spec for `service update` by applying the flags to the current spec. All other parts
 * of the spec are preserved exactly, including unknown fields and the order of list items. Any
 * accidental difference would restart all tasks.
 */

import { editCapabilities } from '../../lib/docker/capability-lists.ts'
import { CONTAINER } from '../../lib/docker/spec-paths.ts'
import { type Json, listAt, numberAt, setAt, textsAt, at as valueAt } from '../../lib/json/json.ts'
import type { Flags } from '../command.ts'
import { applyFollow } from '../follow/tag-flags.ts'
import { applyRoutes } from '../route/route-flags.ts'
import { parseChoice, parseCount } from '../text/units.ts'
import { applyAutoscale } from './autoscale.ts'
import { splitWords } from './csv.ts'
import { applyHostOptions } from './host-options.ts'
import { type Environment, editEnv, editLabels } from './label.ts'
import { type ListEdit, readListEdit } from './list-edit.ts'
import { applyDeclarations, editMounts } from './mount.ts'
import { applyPlacement } from './placement.ts'
import { applyPublicPorts, editPorts } from './publish.ts'
import { applySettings, setMaxConcurrent, setReplicas } from './settings.ts'

export function editSpec(before: Json, flags: Flags, environment: Environment): Json {
  let spec = applySettings(before, flags)
  const image = flags.text('image')
  if (image !== undefined) spec = setImage(spec, image)
  const args = flags.text('args')
  if (args !== undefined) spec = setAt(spec, [...CONTAINER, 'Args'], splitWords(args, 'args'))
  const replicas = flags.text('replicas')
  if (replicas !== undefined) spec = setReplicas(spec, parseCount(replicas, 'replicas'))
  const concurrent = flags.text('max-concurrent')
  if (concurrent !== undefined)
    spec = setMaxConcurrent(spec, parseCount(concurrent, 'max-concurrent'))
  if (flags.has('force')) {
    const path = ['TaskTemplate', 'ForceUpdate']
    spec = setAt(spec, path, numberAt(spec, ...path) + 1)
  }
  return editLists(spec, flags, environment)
}

/** Sets the image and clears the platform list, which describes the old image. */
function setImage(before: Json, image: string): Json {
  const platforms = ['TaskTemplate', 'Placement', 'Platforms']
  const spec = setAt(before, [...CONTAINER, 'Image'], image)
  return listAt(spec, ...platforms).length === 0 ? spec : setAt(spec, platforms, undefined)
}

function editLists(before: Json, flags: Flags, environment: Environment): Json {
  let spec = before
  const edit = (
    name: string,
    path: readonly string[],
    change: (value: Json, by: ListEdit) => Json,
  ) => {
    const by = readListEdit(flags, 'update', name)
    if (by.add.length + by.remove.length === 0) return
    spec = setAt(spec, path, change(valueAt(spec, ...path), by))
  }
  edit('label', ['Labels'], editLabels)
  spec = applyAutoscale(applyRoutes(spec, flags, 'update'), flags)
  spec = applyFollow(spec, flags)
  spec = applyPublicPorts(spec, flags)
  edit('container-label', [...CONTAINER, 'Labels'], editLabels)
  edit('env', [...CONTAINER, 'Env'], (env, by) => editEnv(textsAt(env), by, environment))
  edit('mount', [...CONTAINER, 'Mounts'], (mounts, by) => editMounts(listAt(mounts), by))
  spec = applyDeclarations(spec, flags.list('mount-add'), 'mount-add')
  edit('constraint', ['TaskTemplate', 'Placement', 'Constraints'], editConstraints)
  edit('publish', ['EndpointSpec', 'Ports'], (ports, by) => editPorts(listAt(ports), by))
  const mode = flags.text('endpoint-mode')
  if (mode !== undefined)
    spec = setAt(
      spec,
      ['EndpointSpec', 'Mode'],
      parseChoice(mode, 'endpoint-mode', ['vip', 'dnsrr']),
    )
  const placed = applyPlacement(spec, flags, 'update')
  return editCapabilityLists(applyHostOptions(placed, flags, 'update'), flags)
}

function editConstraints(constraints: Json, { add, remove }: ListEdit): Json {
  return [...new Set([...textsAt(constraints), ...add])].filter((text) => !remove.includes(text))
}

function editCapabilityLists(spec: Json, flags: Flags): Json {
  const change = { add: flags.list('cap-add'), drop: flags.list('cap-drop') }
  if (change.add.length + change.drop.length === 0) return spec
  const { add, drop } = editCapabilities(
    {
      add: textsAt(spec, ...CONTAINER, 'CapabilityAdd'),
      drop: textsAt(spec, ...CONTAINER, 'CapabilityDrop'),
    },
    change,
  )
  const withAdded = setAt(spec, [...CONTAINER, 'CapabilityAdd'], add)
  return setAt(withAdded, [...CONTAINER, 'CapabilityDrop'], drop)
}
