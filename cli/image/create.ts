/** Creates an image without a build: `commit` takes a container, and `import` takes an archive. */
import { textAt } from '../../lib/json/json.ts'
import type { CommandSpec, FlagSpec } from '../command.ts'
import { findContainer } from '../task/relay-stdio.ts'
import { ARCHIVE_UPLOAD, openArchive } from './archive.ts'
import { PLATFORM_FLAG } from './platform-flag.ts'
import { printStatuses } from './transfer.ts'

const IMAGE_FLAGS: readonly FlagSpec[] = [
  {
    flags: '-c, --change <INSTRUCTION>',
    help: 'Apply a Dockerfile instruction, such as CMD or ENV, to the image',
    isList: true,
  },
  { flags: '-m, --message <TEXT>', help: "Comment for the image's history" },
]

export const commitCommand: CommandSpec = {
  name: 'commit',
  summary: 'Create an image from a container',
  args: '<container> [name]',
  flags: [
    { flags: '-a, --author <NAME>', help: 'Author of the image' },
    ...IMAGE_FLAGS,
    { flags: '-p, --pause', help: 'Pause the container during the commit (default true)' },
  ],
  examples: ['tsswarm commit web web:debug', "tsswarm commit -c 'ENV MODE=test' web web:test"],
  run: async ({ args, flags, world, client }) => {
    const [ref = '', repo] = args
    const query = {
      container: await findContainer(client, ref),
      repo,
      author: flags.text('author'),
      comment: flags.text('message'),
      changes: flags.list('change'),
      pause: flags.choice('pause') === false ? '0' : undefined,
    }
    const reply = await client.post('/commit', { query })
    world.print(flags.has('json') ? JSON.stringify(reply) : textAt(reply, 'Id'))
  },
}

export const importCommand: CommandSpec = {
  name: 'import',
  summary: 'Create an image from an archive of files',
  args: '<file> [name]',
  flags: [...IMAGE_FLAGS, PLATFORM_FLAG],
  examples: [
    'tsswarm import rootfs.tar.gz base:1',
    'tsswarm import https://example.org/rootfs.tar base:1',
    'tsswarm export web | tsswarm import - web:flat',
  ],
  run: ({ args, flags, world, client }) => {
    const [source = '', repo] = args
    const isUrl = /^https?:\/\//.test(source)
    const query = {
      fromSrc: isUrl ? source : '-',
      repo,
      message: flags.text('message'),
      changes: flags.list('change'),
      platform: flags.text('platform'),
    }
    const reply = isUrl
      ? client.stream('/images/create', { method: 'POST', query })
      : client.uploadForStream(
          '/images/create',
          { ...ARCHIVE_UPLOAD, query },
          source === '-' ? world.stdin : openArchive(source),
        )
    return printStatuses(reply, world.print, flags.has('json'))
  },
}
