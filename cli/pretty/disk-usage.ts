/** Prints the tables of `tsswarm system df --verbose`, one for each kind of object. */
import { formatDiskSize } from '../../lib/amount.ts'
import {
  flagAt,
  type Json,
  listAt,
  numberAt,
  textAt,
  textsAt,
  timeAt,
} from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { escapeLine } from '../text/control-characters.ts'
import { printTable } from '../text/print-table.ts'
import { ellipsis, shortId } from '../text/table.ts'

/** A narrow terminal drops the columns with the lowest weights. */
type Column = readonly [heading: string, weight: number, show: (object: Json) => string | number]

const TEXT_LENGTH = 20

export function printDiskUsage(world: World, usage: Json, isFull: boolean): void {
  const print = (title: string, field: string, columns: readonly Column[]): void => {
    const rows = listAt(usage, field).map((object) =>
      columns.map(([, , show]) => escapeLine(String(show(object)))),
    )
    world.print(`${title}:\n`)
    printTable(world, {
      rows: [columns.map(([heading]) => heading), ...rows],
      columns: columns.map(([, weight]) => ({ weight, widthMin: TEXT_LENGTH, cut: 'middle' })),
      isFull,
    })
    world.print('')
  }
  const id = (text: string): string => (isFull ? text : shortId(text.replace(/^sha256:/, '')))
  const quote = (text: string): string => `"${isFull ? text : ellipsis(text, TEXT_LENGTH)}"`
  const age = (object: Json): string =>
    formatAgo(timeAt(object, 'CreatedAt') ?? numberAt(object, 'Created') * 1_000, world.nowMs()) ||
    'N/A'
  print('Images space usage', 'Images', [
    ['REPOSITORY', 5, (image) => splitName(image).repository],
    ['TAG', 4, (image) => splitName(image).tag],
    ['IMAGE ID', 3, (image) => id(textAt(image, 'Id'))],
    ['CREATED', 1, age],
    ['SIZE', 5, (image) => sizeAt(image, 'Size')],
    ['SHARED SIZE', 2, (image) => sizeAt(image, 'SharedSize')],
    [
      'UNIQUE SIZE',
      3,
      (image) => formatDiskSize(numberAt(image, 'Size') - numberAt(image, 'SharedSize')),
    ],
    ['CONTAINERS', 3, (image) => numberAt(image, 'Containers')],
  ])
  print('Containers space usage', 'Containers', [
    ['CONTAINER ID', 2, (each) => id(textAt(each, 'Id'))],
    ['IMAGE', 3, (each) => textAt(each, 'Image').split('@')[0] ?? ''],
    ['COMMAND', 1, (each) => quote(textAt(each, 'Command'))],
    [
      'LOCAL VOLUMES',
      1,
      (each) => listAt(each, 'Mounts').filter((mount) => textAt(mount, 'Type') === 'volume').length,
    ],
    ['SIZE', 5, (each) => sizeAt(each, 'SizeRw')],
    ['CREATED', 1, age],
    ['STATUS', 4, (each) => textAt(each, 'Status')],
    ['NAMES', 5, (each) => textsAt(each, 'Names')[0]?.slice(1) ?? ''],
  ])
  print('Local Volumes space usage', 'Volumes', [
    ['VOLUME NAME', 2, (volume) => textAt(volume, 'Name')],
    ['LINKS', 1, (volume) => numberAt(volume, 'UsageData', 'RefCount')],
    ['SIZE', 2, (volume) => sizeAt(volume, 'UsageData', 'Size')],
  ])
  print('Build cache usage', 'BuildCache', [
    ['CACHE ID', 2, (step) => id(textAt(step, 'ID'))],
    ['CACHE TYPE', 1, (step) => textAt(step, 'Type')],
    ['SIZE', 2, (step) => sizeAt(step, 'Size')],
    ['CREATED', 1, age],
    ['SHARED', 1, (step) => String(flagAt(step, 'Shared'))],
  ])
}

function splitName(image: Json): { readonly repository: string; readonly tag: string } {
  const [name = '<none>:<none>'] = textsAt(image, 'RepoTags')
  const colon = name.lastIndexOf(':')
  return { repository: name.slice(0, colon), tag: name.slice(colon + 1) }
}

function sizeAt(object: Json, ...path: readonly string[]): string {
  const bytes = numberAt(object, ...path)
  return bytes < 0 ? 'N/A' : formatDiskSize(bytes)
}
