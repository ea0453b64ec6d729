/**
 * Compares the tables of fields in the manual with the shapes, in both directions. A row
 * covers the fields that it names and Docker's own fields inside them. It must name each field
 * inside them that is refused or that is an extension.
 */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { isCode } from '../../lib/errors.ts'
import { isObject } from '../../lib/json/json.ts'
import {
  emptyContainerStatus,
  emptyJobStatus,
  emptyTaskStatus,
  emptyUpdateStatus,
} from '../../proto/gen/objects.ts'
import { newMessage } from '../../rules/reasons/codes.ts'
import { cluster, node, service, task } from '../../test/build.ts'
import { nodeToJson, serviceToJson, swarmToJson, taskToJson } from './objects.ts'
import { serviceSpec } from './service-spec.ts'
import { type Outline, OWN } from './shape.ts'
import { clusterSpec, configSpec, initBody, joinRequest, nodeSpec, secretSpec } from './specs.ts'
import { volumeToJson, wantedVolume } from './volumes/volume.ts'

type Known = {
  readonly path: string
  /** The codec of a field that clients can send. Several paths can share one codec. */
  readonly codec?: Outline[string]
  readonly isExtension?: boolean
}

type Row = { readonly head: string; readonly text: string }

const PAGE = [
  readFileSync(join(import.meta.dirname, '../../docs/docker-fields.md'), 'utf8'),
  readFileSync(join(import.meta.dirname, '../../docs/docker-service-fields.md'), 'utf8'),
].join('')
/** Every swarm object has these fields, so the tables need not list them. */
const COMMON = /^(?:ID|Version|Version\.Index|CreatedAt|UpdatedAt)$/
const SAYS_LIMITED = /refuse|not supported|accepted|only|must be|if set to/i

const VOLUME = {
  name: '',
  createdMs: 0,
  mountpoint: '',
  labels: new Map(),
  options: new Map(),
  taskIds: [],
}
const SERVICE = service({
  jobStatus: emptyJobStatus,
  updateStatus: { ...emptyUpdateStatus, ...newMessage('canary promoted', ['canary-promoted']) },
})
const TASK_STATUS = { ...emptyTaskStatus, container: emptyContainerStatus }

/** The fields of each section. The names in lists are those that the routes add to a reply. */
const SECTIONS: Readonly<Record<string, readonly Known[]>> = {
  Swarm: [
    ...[clusterSpec, initBody, joinRequest].flatMap(({ fields }) => listSent(fields)),
    ...listReplied(swarmToJson(cluster(), false)),
  ].filter(isOutsideSpec),
  Nodes: [
    ...listSent(nodeSpec.fields, 'Spec.'),
    ...listReplied(nodeToJson(node())),
    ...['ManagerStatus'].map((path) => ({ path })),
  ],
  Services: [
    ...listSent(serviceSpec.fields),
    ...listReplied(serviceToJson(SERVICE)).filter(isOutsideSpec),
    ...['ServiceStatus', 'ClosedPorts', 'RegistryLogin', 'Spared'].map((path) => ({ path })),
  ],
  Tasks: [
    ...listReplied(taskToJson(task({ status: TASK_STATUS }))),
    ...['NetworksAttachments'].map((path) => ({ path })),
  ],
  'Secrets and configs': [secretSpec, configSpec].flatMap(({ fields }) => listSent(fields)),
  Volumes: [...listSent(wantedVolume.fields), ...listReplied(volumeToJson(VOLUME))],
}

describe.each(Object.entries(SECTIONS))('the table "%s"', (title, fields) => {
  const rows = listRows(title).map((row) => ({ ...row, paths: listPaths(row, fields) }))
  const isAbsent = ({ text }: Row): boolean => /^Always absent|never return these/.test(text)
  const exists = (path: string): boolean => fields.some((field) => field.path === path)
  const rowsAbove = ({ path }: Known): readonly Row[] =>
    rows.filter(({ paths }) => paths.some((each) => `${path}.`.startsWith(`${each}.`)))
  const aliasesOf = (field: Known): readonly Known[] =>
    fields.filter((other) => other === field || (field.codec && other.codec === field.codec))

  test('lists only fields that exist, unless it says that they are absent', () => {
    const present = rows.filter((row) => !isAbsent(row)).flatMap(({ paths }) => paths)
    const absent = rows.filter(isAbsent).flatMap(({ paths }) => paths)

    expect(present.length).toBeGreaterThan(3)
    expect(present.filter((path) => !exists(path))).toEqual([])
    expect(absent.filter(exists)).toEqual([])
  })

  test('mentions only fields that exist in the rows of fields that clients send', () => {
    const all = Object.values(SECTIONS).flatMap((each) => each.map(({ path }) => `.${path}`))
    const unknown = rows
      .filter(({ paths }) => fields.some(({ path, codec }) => codec && paths.includes(path)))
      .flatMap(({ text }) => text.match(/(?<=`)[A-Z]+[a-z][\w.]*(?=`)/g) ?? [])
      .filter((name) => !all.some((path) => path.endsWith(`.${name}`)))

    expect(unknown).toEqual([])
  })

  test('covers every field', () => {
    const isParent = ({ path }: Known): boolean =>
      fields.some((other) => other.path.startsWith(`${path}.`))
    const missing = fields.filter(
      (field) => !COMMON.test(field.path) && !isParent(field) && rowsAbove(field).length === 0,
    )

    expect(missing.map(({ path }) => path)).toEqual([])
  })

  test('names every extension', () => {
    const missing = fields.filter(
      (field) =>
        field.isExtension &&
        !aliasesOf(field)
          .flatMap(rowsAbove)
          .some(({ head, text }) => isNamed(field, `${head} ${text}`)),
    )

    expect(missing.map(({ path }) => path)).toEqual([])
  })

  test('says which fields are refused', () => {
    const saysSo = (field: Known, { head, text }: Row): boolean =>
      (isNamed(field, head) ? [`${head} ${text}`] : text.split('. ')).some(
        (sentence) => isNamed(field, sentence) && SAYS_LIMITED.test(sentence),
      )
    const missing = fields.filter(
      (field) => isRefused(field) && !rowsAbove(field).some((row) => saysSo(field, row)),
    )

    expect(missing.map(({ path }) => path)).toEqual([])
  })

  test('calls no field refused that the server accepts', () => {
    const refused = rows
      .filter(({ text }) => text.startsWith('refused'))
      .flatMap(({ paths }) => paths)
    const accepted = fields.filter((field) => refused.includes(field.path) && !isRefused(field))

    expect(accepted.map(({ path }) => path)).toEqual([])
  })
})

test('every section of fields on the page is checked', () => {
  expect(PAGE.match(/(?<=^## ).*/gm)?.sort()).toEqual(Object.keys(SECTIONS).sort())
})

/** Lists the fields that a client can send, with all the fields inside them. */
function listSent(outline: Outline = {}, prefix = '', isInExtension = false): readonly Known[] {
  return Object.entries(outline).flatMap(([name, codec]) => {
    const path = `${prefix}${name}`
    const isExtension = isInExtension || codec.since === OWN
    return [{ path, codec, isExtension }, ...listSent(codec.fields, `${path}.`, isExtension)]
  })
}

/** Lists the fields of a reply. A field without a value is there too, as `undefined`. */
function listReplied(json: unknown, prefix = ''): readonly Known[] {
  return Object.entries(isObject(json) ? json : {}).flatMap(([name, value]) => [
    { path: `${prefix}${name}` },
    ...listReplied(value, `${prefix}${name}.`),
  ])
}

/** The tables of the swarm and of services list the fields of the spec without a prefix. */
function isOutsideSpec({ path }: Known): boolean {
  return !/^Spec\b/.test(path)
}

/** Returns whether the server answers "not supported" if a client sets the field. */
function isRefused({ path, codec }: Known): boolean {
  if (codec === undefined) return false
  try {
    Reflect.apply(codec.read, undefined, [{}, 'something', path])
    return false
  } catch (error) {
    return isCode(error, 'unimplemented')
  }
}

function listRows(title: string): readonly Row[] {
  const section = PAGE.split(/^## /m).find((text) => text.startsWith(`${title}\n`)) ?? ''
  return [...section.matchAll(/^\| (`.*?) \| (.*) \|$/gm)].map(([, head = '', text = '']) => ({
    head,
    text,
  }))
}

/**
 * Returns the paths that the first cell of a row names. A later name in the cell stands beside the
 * first one ("`Raft.ElectionTick`, `HeartbeatTick`"). After a colon, it is inside the first one.
 */
function listPaths({ head }: Row, fields: readonly Known[]): readonly string[] {
  const [first = '', ...others] = [...head.matchAll(/`([A-Z][\w.]*)`/g)].map(([, name = '']) =>
    name.replace(/^ContainerSpec\./, 'TaskTemplate.$&'),
  )
  if (head.includes('`:'))
    return others.flatMap((name) => {
      const inside = fields
        .map(({ path }) => path)
        .filter((path) => path.startsWith(`${first}.`) && path.endsWith(`.${name}`))
      return inside.length > 0 ? inside : [`${first}.${name}`]
    })
  const parent = first.slice(0, first.lastIndexOf('.') + 1)
  return [first, ...others.map((name) => (name.includes('.') ? name : `${parent}${name}`))]
}

/** Returns whether the text has the field's name in a piece of code. */
function isNamed({ path }: Known, text: string): boolean {
  const words = (text.match(/`.*?`/g) ?? []).flatMap((code) => code.split(/\W/))
  return words.includes(path.slice(path.lastIndexOf('.') + 1))
}
