/**
 * Converts buildx's build options to settings for this node's builder. Options that need a real
 * BuildKit are refused with an error that names the option.
 */
import { needsBuildKit } from '../../../lib/dockerfile/needs-buildkit.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { JsonObject } from '../../../lib/json/json.ts'
import type { SolveRequest } from '../../../proto/gen/buildkit/control.ts'
import type { FrontendRequest } from '../../../proto/gen/buildkit/gateway.ts'
import { type BuildRequest, parseBuildName } from '../local-builds.ts'
import { findImage } from './definition.ts'

type Options = ReadonlyMap<string, string>

export type Settings = Pick<
  BuildRequest,
  'dockerfile' | 'args' | 'labels' | 'target' | 'platform' | 'usesCache' | 'pulls' | 'hostConfig'
>

/** The source of a named `--build-context`: an image or a folder on the client. */
export type ContextChoice = { readonly kind: 'image' | 'folder'; readonly name: string }

/** The buildx options that this node accepts. A name that ends with a colon is a prefix. */
const KNOWN = [
  ...['filename', 'context', 'dockerfilekey', 'target', 'platform', 'no-cache', 'shm-size'],
  ...['image-resolve-mode', 'force-network-mode', 'add-hosts', 'ulimit', 'cgroup-parent'],
  ...['build-arg:', 'label:', 'context:', 'local-sessionid:'],
  // The cache options are accepted but have no effect. `listWarnings` tells the user so.
  ...['cache-imports', 'cache-from'],
  // These options only describe the client and its folders, and do not affect the image.
  ...['vcs:', 'sharedkey:', 'frontend.caps'],
]
const FLAGS: Options = new Map([
  ['requestid', '--call and --check'],
  ['multi-platform', 'an image for several platforms'],
])

export function readSettings({ frontend, options }: FrontendRequest): Settings {
  if (frontend !== 'dockerfile.v0') throw needsBuildKit('a frontend other than Dockerfile')
  const context = options.get('context') ?? ''
  if (context !== '' && (!/^https?:\/\//.test(context) || /\.git(?:#|$)/.test(context)))
    throw new SwarmError(
      'unimplemented',
      `"${context}" is not the URL of a file: clone the repository, and build from its folder`,
    )
  const unknown = [...options.keys()].find((key) => !KNOWN.includes(key.replace(/:.*/s, ':')))
  if (unknown !== undefined) throw needsBuildKit(FLAGS.get(unknown) ?? `the option ${unknown}`)
  if (options.get('no-cache')) throw needsBuildKit('--no-cache-filter')
  return {
    dockerfile: options.get('filename') || 'Dockerfile',
    args: withPrefix(options, 'build-arg:'),
    labels: withPrefix(options, 'label:'),
    target: options.get('target') ?? '',
    platform: options.get('platform') ?? '',
    usesCache: !options.has('no-cache'),
    pulls: options.get('image-resolve-mode') === 'pull',
    hostConfig: readHostConfig(options),
  }
}

/** Returns the `--build-context` sources, keyed by name. */
export function readContexts({
  options,
  inputs,
}: FrontendRequest): ReadonlyMap<string, ContextChoice> {
  const read = (name: string, value: string): ContextChoice => {
    const [, type, rest = ''] = /^(local:|docker-image:\/\/|input:)(.*)$/s.exec(value) ?? []
    if (type === 'local:') return { kind: 'folder', name: rest }
    if (type === 'docker-image://') return { kind: 'image', name: rest }
    const input = type === 'input:' ? inputs.get(rest) : undefined
    const image = input && findImage(input)
    if (image === undefined) throw needsBuildKit(`--build-context ${name}=${value}`)
    return { kind: 'image', name: image }
  }
  const given = [...withPrefix(options, 'context:')]
  return new Map(given.map(([name, value]) => [name, read(name, value)]))
}

/**
 * Returns the tags for the built image. Refuses any `--output` other than this node's image store.
 */
export function readNames(request: SolveRequest): readonly string[] {
  const { exporters, exporterType: type, exporterAttrs: attrs } = request
  if (request.frontend !== '') throw needsBuildKit('a client other than buildx')
  const all = exporters.length > 0 || type === '' ? exporters : [{ type, attrs }]
  return all.flatMap(({ type, attrs }) => {
    if (type !== 'moby') throw needsBuildKit(`--output type=${type}`)
    // The `push` attribute needs no handling here, because buildx pushes the image itself after the
    // build, like `docker push`.
    const unknown = [...attrs.keys()].find(
      (key) => !['name', 'load', 'push', 'unpack'].includes(key),
    )
    if (unknown !== undefined) throw needsBuildKit(`the option ${unknown} of --output`)
    return splitList(attrs.get('name')).map(parseBuildName)
  })
}

/**
 * Returns warnings for the buildx options that have no effect on this node. Throws if the build has
 * a source policy, which this node cannot enforce.
 */
export function listWarnings(
  { cache, sourcePolicySession }: SolveRequest,
  { options }: FrontendRequest,
): readonly string[] {
  const hasPolicy = sourcePolicySession !== ''
  // This node cannot enforce BuildKit's source policies, so refuse a build that has one. But if the
  // build context is a URL or standard input, buildx reports a policy even when there is none. In
  // that case, only log a warning.
  if (hasPolicy && !options.has('context')) throw needsBuildKit('policies for builds')
  return [
    ...(hasPolicy ? ['if this build has a policy, this node does not check it'] : []),
    // `--cache-from` and `--cache-to` are not supported. Only warn about them, because BuildKit
    // also continues when it cannot use a cache.
    ...(cache?.imports.length ? ['--cache-from has no effect: this node uses its own cache'] : []),
    ...(cache?.exports.length ? ['--cache-to has no effect: the cache stays on this node'] : []),
  ]
}

function readHostConfig(options: Options): JsonObject {
  const ulimits = splitList(options.get('ulimit')).map((text) => {
    const [name = '', soft, hard = soft] = text.split(/[=:]/)
    return { Name: name, Soft: Number(soft), Hard: Number(hard) }
  })
  return {
    NetworkMode: options.get('force-network-mode') ?? '',
    CgroupParent: options.get('cgroup-parent') ?? '',
    ShmSize: Number(options.get('shm-size') ?? 0),
    ExtraHosts: splitList(options.get('add-hosts')).map((host) => host.replace('=', ':')),
    Ulimits: ulimits,
  }
}

function withPrefix(options: Options, prefix: string): Options {
  const found = [...options].filter(([key]) => key.startsWith(prefix))
  return new Map(found.map(([key, value]) => [key.slice(prefix.length), value]))
}

function splitList(text = ''): readonly string[] {
  return text.split(',').filter((item) => item !== '')
}
