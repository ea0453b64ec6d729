/**
 * `tsswarm image …` manages images with Docker's flags and columns. On a manager, `ls`, `push` and
 * `rm` apply to all nodes of the swarm, or to a single one with `tsswarm --node NAME`. The other
 * commands apply to the connected node.
 */

import { formatDiskSize } from '../../lib/amount.ts'
import { listAt, numberAt, setAt, textAt, textsAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters } from '../client.ts'
import { type CommandSpec, forEachArgument, type Invocation, type World } from '../command.ts'
import { confirm, FORCE_FLAG } from '../confirm.ts'
import { filterFlag, pruneFilterFlag, readFilters } from '../filters.ts'
import { ARCHIVE_UPLOAD, downloadArchive, OUTPUT_FLAG, openArchive } from '../image/archive.ts'
import { importCommand } from '../image/create.ts'
import { historyCommand } from '../image/history.ts'
import { PLATFORM_FLAG, PLATFORMS_FLAG, readPlatforms } from '../image/platform-flag.ts'
import { formatRemoved, removeEverywhere } from '../image/remove.ts'
import {
  addCopyNodes,
  hasTags,
  listImageNodes,
  listSwarmImages,
  type SwarmImage,
} from '../image/swarm-images.ts'
import {
  hasTagOrDigest,
  pullQuery,
  readJsonLines,
  type Transfer,
  transfer,
} from '../image/transfer.ts'
import { INSPECT_FORMAT_FLAG, inspect } from '../inspect.ts'
import { formatAgo, formatTime } from '../text/ago.ts'
import { FORMAT_FLAG, printListing, QUIET_IDS_FLAG } from '../text/list.ts'
import { compareNatural, shortId } from '../text/table.ts'
import type { TemplateObject } from '../text/template.ts'
import { usageError } from '../usage-error.ts'

const HEADINGS = {
  Repository: 'REPOSITORY',
  Tag: 'TAG',
  Digest: 'DIGEST',
  ID: 'IMAGE ID',
  CreatedSince: 'CREATED',
  CreatedAt: 'CREATED AT',
  Size: 'SIZE',
  Nodes: 'NODES',
}
const NONE = '<none>'

const lsCommand: CommandSpec = {
  name: 'ls',
  aliases: ['list'],
  summary: 'List images on all nodes',
  args: '[repository]',
  flags: [
    { flags: '--digests', help: 'Show digests' },
    filterFlag('before, dangling, label, reference, since or until'),
    FORMAT_FLAG,
    { flags: '--no-trunc', help: 'Do not truncate IDs' },
    QUIET_IDS_FLAG,
  ],
  refused: {
    all: 'the images of build steps are left out',
    tree: 'the list has one row for each image',
  },
  examples: ['tsswarm image ls', 'tsswarm --node h2 image ls --filter dangling=true'],
  run: async ({ args, flags, world, client }) => {
    const [name] = args
    const given = readFilters(flags)
    const reference = [...(given['reference'] ?? []), ...(name === undefined ? [] : [name])]
    const nodes = await listImageNodes(client)
    const query = { filters: encodeFilters({ ...given, reference }) }
    const found = await listSwarmImages(world, nodes, query)
    const images = reference.length === 0 ? found : await addCopyNodes(found, nodes)
    const isWhole = flags.has('no-trunc')
    const rows = images.flatMap((image) => toRows(image, { isWhole, nowMs: world.nowMs() }))
    printListing(world, flags, {
      rows: rows.toSorted((a, b) =>
        compareNatural(String(a['Repository']), String(b['Repository'])),
      ),
      headings: HEADINGS,
      columns: [
        { cell: '{{.Repository}}', weight: 6, widthMin: 12, cut: 'middle' },
        { cell: '{{.Tag}}', weight: 5 },
        ...(flags.has('digests') ? [{ cell: '{{.Digest}}', weight: 1 }] : []),
        { cell: '{{.ID}}', weight: 4 },
        { cell: '{{.CreatedSince}}', weight: 2 },
        { cell: '{{.Size}}', weight: 3 },
        ...(nodes.length > 1 ? [{ cell: '{{.Nodes}}', weight: 5 }] : []),
      ],
      quiet: '{{.ID}}',
      raw: { repository: 'Repository', tag: 'Tag', image_id: 'ID', created_at: 'CreatedAt' },
      configKey: 'imagesFormat',
      objects: images.map((each) =>
        each.nodes.length === 0 ? each.image : setAt(each.image, ['Nodes'], [...each.nodes]),
      ),
    })
  },
}

/** Returns a table row for each tag of the image, or one row for an image without tags. */
function toRows(
  { image, nodes }: SwarmImage,
  { isWhole, nowMs }: { readonly isWhole: boolean; readonly nowMs: number },
): readonly TemplateObject[] {
  const id = textAt(image, 'Id')
  const createdMs = numberAt(image, 'Created') * 1_000
  const digests = textsAt(image, 'RepoDigests').map((text) => text.split('@'))
  const common = {
    ID: isWhole ? id : shortId(id.replace(/^sha256:/, '')),
    CreatedSince: formatAgo(createdMs, nowMs) || 'N/A',
    CreatedAt: formatTime(createdMs),
    Size: formatDiskSize(numberAt(image, 'Size')),
    Nodes: nodes.toSorted(compareNatural).join(', '),
  }
  const digestOf = (repository: string): string =>
    digests.find(([name]) => name === repository)?.[1] ?? NONE
  const tagged = textsAt(image, 'RepoTags').map((text) => {
    const colon = text.lastIndexOf(':')
    const [repository, tag] = [text.slice(0, colon), text.slice(colon + 1)]
    return { ...common, Repository: repository, Tag: tag, Digest: digestOf(repository) }
  })
  if (tagged.length > 0) return tagged
  const [repository = NONE, digest = NONE] = digests[0] ?? []
  return [{ ...common, Repository: repository, Tag: NONE, Digest: digest }]
}

const pullCommand: CommandSpec = {
  name: 'pull',
  summary: 'Pull an image from a registry to this node',
  args: '<name>',
  flags: [
    { flags: '-a, --all-tags', help: 'Pull all tags in the repository' },
    PLATFORM_FLAG,
    { flags: '-q, --quiet', help: 'Only display the image name' },
  ],
  refused: {
    'disable-content-trust': 'signatures are not checked',
  },
  examples: ['tsswarm image pull nginx:alpine', 'tsswarm --node h2 image pull nginx:alpine'],
  run: async (invocation) => {
    const { args, flags, world, client } = invocation
    const [name = ''] = args
    const isAll = flags.has('all-tags')
    if (isAll && hasTagOrDigest(name)) throw usageError('--all-tags needs a name without a tag')
    const query = {
      ...(isAll ? { fromImage: name } : pullQuery(name)),
      platform: flags.text('platform'),
    }
    await transfer(newTransfer(invocation, client), '/images/create', { query, name })
    if (flags.has('quiet')) world.print(name)
  },
}

const pushCommand: CommandSpec = {
  name: 'push',
  summary: 'Push an image from any node to a registry',
  args: '<name>',
  flags: [
    { flags: '-a, --all-tags', help: 'Push all tags in the repository' },
    PLATFORM_FLAG,
    { flags: '-q, --quiet', help: 'Only display the image name' },
  ],
  refused: {
    'disable-content-trust': 'images are not signed',
  },
  examples: ['tsswarm image push registry.example.org/shop:7'],
  run: async (invocation) => {
    const { args, flags, world, client } = invocation
    const [name = ''] = args
    const colon = name.lastIndexOf(':')
    const hasTag = colon > name.lastIndexOf('/')
    if (flags.has('all-tags') && hasTag) throw usageError('--all-tags needs a name without a tag')
    const repository = hasTag ? name.slice(0, colon) : name
    const tag = hasTag ? name.slice(colon + 1) : flags.has('all-tags') ? '' : 'latest'
    const wanted = tag === '' ? repository : `${repository}:${tag}`
    const to = newTransfer(invocation, await findNodeWithImage(client, wanted, world))
    await transfer(to, `/images/${encodeURI(repository)}/push`, {
      query: { tag, platform: flags.text('platform') },
      name,
    })
    if (flags.has('quiet')) world.print(name)
  },
}

const rmCommand: CommandSpec = {
  name: 'rm',
  aliases: ['remove'],
  summary: 'Remove images from all nodes',
  args: '<image...>',
  flags: [{ flags: '-f, --force', help: 'Remove images even if stopped containers use them' }],
  refused: {
    'no-prune': 'the images of build steps are removed too',
    platform: 'single variants cannot be removed',
  },
  examples: ['tsswarm image rm shop:6', 'tsswarm --node h2 image rm shop:6'],
  run: async (invocation) => {
    const nodes = await listImageNodes(invocation.client)
    await forEachArgument(invocation.args, (name) => removeEverywhere(invocation, nodes, name))
  },
}

const loadCommand: CommandSpec = {
  name: 'load',
  summary: 'Load images from an archive onto this node, for use by services on any node',
  args: '',
  flags: [
    { flags: '-i, --input <FILE>', help: 'Read the archive from a file instead of standard input' },
    PLATFORMS_FLAG,
    { flags: '-q, --quiet', help: 'Suppress output' },
  ],
  examples: ['tsswarm image load -i shop.tar', 'docker save shop:7 | tsswarm image load'],
  run: async ({ flags, world, client }) => {
    const path = flags.text('input')
    if (path === undefined && world.isStdinTty)
      throw usageError('specify the archive with --input, or redirect it to standard input')
    const source = path === undefined ? world.stdin : openArchive(path)
    const query = { platform: readPlatforms(flags) }
    const text = await client.upload('/images/load', { ...ARCHIVE_UPLOAD, query }, source)
    if (flags.has('json')) world.print(text.trim())
    else if (!flags.has('quiet'))
      for (const line of readJsonLines(text)) world.print(textAt(line, 'stream').trimEnd())
  },
}

const saveCommand: CommandSpec = {
  name: 'save',
  summary: 'Save images from this node to an archive',
  args: '<image...>',
  flags: [OUTPUT_FLAG, PLATFORMS_FLAG],
  examples: [
    'tsswarm image save -o shop.tar shop:7',
    'tsswarm image save shop:7 | tsswarm image load --node h2',
  ],
  run: (invocation) =>
    downloadArchive(invocation, '/images/get', {
      names: invocation.args,
      platform: readPlatforms(invocation.flags),
    }),
}

const inspectCommand: CommandSpec = {
  name: 'inspect',
  summary: 'Show details of images on this node',
  args: '<image...>',
  flags: [INSPECT_FORMAT_FLAG, PLATFORM_FLAG],
  examples: ["tsswarm image inspect -f '{{.Config.Cmd}}' shop:7"],
  run: ({ args, flags, world, client }) =>
    inspect(world, flags, {
      refs: args,
      find: (name) =>
        client.get(`/images/${encodeURI(name)}/json`, { platform: flags.text('platform') }),
    }),
}

const pruneCommand: CommandSpec = {
  name: 'prune',
  summary: 'Remove unused, untagged images from this node',
  args: '',
  flags: [
    { flags: '-a, --all', help: 'Also remove unused pulled images that have a tag' },
    pruneFilterFlag('images', 'label or until'),
    FORCE_FLAG,
  ],
  examples: ['tsswarm image prune --all --filter until=24h'],
  run: async ({ flags, world, client }) => {
    const isAll = flags.has('all')
    const given = readFilters(flags)
    const matching = isAll ? /^(?:0|f|false)$/i : /^(?:1|t|true)$/i
    const conflict = given['dangling']?.find((value) => !matching.test(value))
    if (conflict !== undefined)
      throw usageError(
        `the filter dangling=${conflict} cannot be used ${isAll ? 'with' : 'without'} --all: leave the filter out`,
      )
    const filters = encodeFilters({ ...given, dangling: [String(!isAll)] })
    const warning = `This will remove all ${isAll ? 'unused' : 'dangling'} images on this node.`
    await confirm(world, flags, { command: 'image prune', warning })
    const reply = await client.post('/images/prune', { query: { filters } })
    if (flags.has('json')) return world.print(JSON.stringify(reply))
    for (const line of formatRemoved(listAt(reply, 'ImagesDeleted'))) world.print(line)
    world.print(`Total reclaimed space: ${formatDiskSize(numberAt(reply, 'SpaceReclaimed'))}`)
  },
}

const tagCommand: CommandSpec = {
  name: 'tag',
  summary: 'Add a name to an image on this node',
  args: '<image> <name>',
  flags: [],
  examples: ['tsswarm image tag shop:7 registry.example.org/shop:7'],
  run: async ({ args, client }) => {
    const [image = '', name = ''] = args
    await client.post(`/images/${encodeURI(image)}/tag`, { query: { repo: name } })
  },
}

/**
 * Returns a client for a node that has the image, and prefers the connected node. Warns if another
 * node has a different image under the same name.
 */
async function findNodeWithImage(client: Client, name: string, world: World): Promise<Client> {
  const query = { filters: encodeFilters({ reference: [name] }) }
  const own = listAt(await client.get('/images/json', query)).filter(hasTags)
  const nodes = await listImageNodes(client).catch((error: unknown) => {
    // A token may have the right to push, but not to list nodes.
    if (own.length === 0) throw error
    return []
  })
  const all = await listSwarmImages(world, nodes, query)
  const tagged = all.filter(({ image }) => hasTags(image))
  const source =
    own.length > 0 ? undefined : nodes.find((node) => node.name === tagged[0]?.nodes[0])
  const id = textAt(own[0] ?? tagged[0]?.image, 'Id')
  const other = tagged.find(({ image }) => textAt(image, 'Id') !== id)
  if (other !== undefined && hasTagOrDigest(name))
    world.warn(
      `WARNING: ${name} is a different image on ${other.nodes.join(', ')}: this pushes the one on ${source?.name ?? 'this node'}, choose another with --node`,
    )
  // If no node has the image, the connected daemon returns an error that names it.
  return source?.client ?? client
}

function newTransfer({ flags, world }: Invocation, client: Client): Transfer {
  const isJson = flags.has('json')
  const print = isJson || !flags.has('quiet') ? world.print : undefined
  return { client, env: world.env, print, warn: world.warn, isJson }
}

export const imageCommands: readonly CommandSpec[] = [
  ...[historyCommand, importCommand, inspectCommand, loadCommand, lsCommand, pruneCommand],
  ...[pullCommand, pushCommand, rmCommand, saveCommand, tagCommand],
]

/** Docker's short forms of image commands, such as `images` for `image ls`. */
export const imageShortcuts: readonly CommandSpec[] = [
  { ...lsCommand, name: 'images', aliases: [] },
  { ...rmCommand, name: 'rmi', aliases: [] },
  ...[pullCommand, pushCommand, tagCommand],
  ...[historyCommand, importCommand, loadCommand, saveCommand],
]
