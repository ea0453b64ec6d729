/**
 * `tsswarm build` builds an image on the connected node, with the flags of `docker build`. With
 * `tsswarm --node NAME` another node of the swarm builds it.
 */
import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { findBytes } from '../../lib/amount.ts'
import { BUILDKIT_HINT } from '../../lib/dockerfile/needs-buildkit.ts'
import { decodeText } from '../../lib/text-file.ts'
import { splitVariable } from '../../lib/variable.ts'
import { findDockerfile, locateDockerfile, packContext } from '../build/pack-context.ts'
import { formatBuildLine, requestBuild } from '../build/request-build.ts'
import { readSecretFlag } from '../build/secret-flag.ts'
import type { CommandSpec, Flags, World } from '../command.ts'
import { usageError } from '../usage-error.ts'

const BUILDKIT = `it needs a real BuildKit: ${BUILDKIT_HINT}`

export const buildCommand: CommandSpec = {
  name: 'build',
  summary: 'Build an image from a Dockerfile',
  args: '<path>',
  flags: [
    { flags: '--add-host <HOST:IP>', help: 'Add an entry to /etc/hosts', isList: true },
    { flags: '--build-arg <KEY=VALUE>', help: 'Set a build argument', isList: true },
    {
      flags: '--cache-from <IMAGE>',
      help: 'Only reuse cached steps from this image',
      isList: true,
    },
    { flags: '-f, --file <FILE>', help: 'Path to the Dockerfile (default PATH/Dockerfile)' },
    { flags: '--force-rm', help: 'Remove build containers even if the build fails' },
    { flags: '--label <KEY=VALUE>', help: 'Add a label to the image', isList: true },
    { flags: '-m, --memory <BYTES>', help: 'Memory limit for each RUN instruction' },
    { flags: '--network <NAME>', help: 'Network for RUN instructions' },
    { flags: '--no-cache', help: 'Do not use the build cache' },
    { flags: '--platform <OS/ARCH>', help: "Image platform (must match the node's)" },
    { flags: '--pull', help: 'Pull newer versions of the base images' },
    { flags: '-q, --quiet', help: 'Only display the image ID' },
    {
      flags: '--secret <SECRET>',
      help: 'Secret for RUN --mount: id=NAME,src=FILE or id=NAME,env=VARIABLE',
      isList: true,
    },
    { flags: '--shm-size <BYTES>', help: 'Size of /dev/shm' },
    { flags: '-t, --tag <NAME>', help: 'Name and optional tag for the image', isList: true },
    { flags: '--target <STAGE>', help: 'Build only up to this stage' },
  ],
  refused: {
    'build-context': 'use "docker build" with the plugin buildx',
    output: BUILDKIT,
    squash: 'it is only an experimental feature of Docker Engine',
    ssh: BUILDKIT,
  },
  examples: ['tsswarm build -t shop:7 .', 'tsswarm --node h2 build -t shop:7 - <shop.tar'],
  run: async ({ args, flags, world, client }) => {
    const [path = ''] = args
    const secrets = new Map(flags.list('secret').map((text) => readSecretFlag(text, world.env)))
    const { body, dockerfile } = await openContext(path, flags, world)
    const query = new URLSearchParams({ dockerfile, ...readOptions(flags, world) })
    for (const name of flags.list('tag')) query.append('t', name)
    for (const host of flags.list('add-host')) query.append('extrahosts', host)
    if (/^https?:\/\//.test(path)) query.set('remote', path)
    for await (const line of requestBuild({ world, client }, query, body, secrets))
      if (flags.has('json')) world.print(JSON.stringify(line))
      else await world.writeBytes('stdout', Buffer.from(formatBuildLine(line)))
  },
}

async function openContext(
  path: string,
  flags: Flags,
  { stdin, isStdinTty }: World,
): Promise<{ readonly body: AsyncIterable<Uint8Array | string>; readonly dockerfile: string }> {
  const file = flags.text('file')
  if (/^https?:\/\//.test(path)) return { body: none(), dockerfile: file ?? 'Dockerfile' }
  if (path === '-') {
    if (isStdinTty)
      throw usageError('redirect an archive or a Dockerfile to standard input, or specify a folder')
    return { body: stdin, dockerfile: file ?? 'Dockerfile' }
  }
  if (!existsSync(path) || !statSync(path).isDirectory())
    throw usageError(`${path} is not a folder: specify the folder that contains the build context`)
  const dockerfile = file === '-' ? file : findDockerfile(file ?? join(path, 'Dockerfile'))
  if (dockerfile === undefined) throw usageError(`${file ?? 'Dockerfile'} does not exist`)
  const source =
    file === '-'
      ? { text: decodeText(await buffer(stdin), 'standard input') }
      : { path: dockerfile }
  const files = locateDockerfile(path, source)
  return { body: packContext(path, files), dockerfile: files.dockerfile }
}

async function* none(): AsyncGenerator<Uint8Array> {
  // The body is empty if the build context is a URL, because the daemon downloads the files itself.
}

function readOptions(flags: Flags, { env }: World): Readonly<Record<string, string>> {
  const bytesOf = (name: string): string => {
    const text = flags.text(name) ?? ''
    const bytes = text === '' ? 0 : findBytes(text)
    if (bytes === undefined) throw usageError(`--${name}: "${text}" is not a size like 512m`)
    return bytes === 0 ? '' : String(bytes)
  }
  const args = flags.list('build-arg').map((text): readonly [string, string | undefined] => {
    const [name = '', ...value] = text.split('=')
    return [name, value.length === 0 ? env[name] : value.join('=')]
  })
  const labels = flags.list('label').map(splitVariable)
  const cacheFrom = flags.list('cache-from')
  const all = {
    cachefrom: cacheFrom.length === 0 ? '' : JSON.stringify(cacheFrom),
    buildargs: JSON.stringify(Object.fromEntries(args)),
    labels: JSON.stringify(Object.fromEntries(labels)),
    memory: bytesOf('memory'),
    shmsize: bytesOf('shm-size'),
    networkmode: flags.text('network') ?? '',
    platform: flags.text('platform') ?? '',
    target: flags.text('target') ?? '',
    rm: '1',
    forcerm: flags.has('force-rm') ? '1' : '',
    nocache: flags.has('no-cache') ? '1' : '',
    pull: flags.has('pull') ? '1' : '',
    q: flags.has('quiet') ? '1' : '',
  }
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== ''))
}
