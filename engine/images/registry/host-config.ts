/**
 * Reads a registry's configuration from the folders that containerd and Docker use.
 * `/etc/containerd/certs.d/HOST` takes precedence over `/etc/docker/certs.d/HOST`. A folder can
 * have one of two formats:
 * - containerd's format: a `hosts.toml` file with mirrors, certificates and headers.
 * - Docker's format: `*.crt` files for certificate authorities, and `*.cert` and `*.key` files for
 *   the client.
 *
 * The configuration is read on each request, so changes take effect without a restart. Unknown
 * settings are ignored, as in containerd.
 */

import { readdir, readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { parse, TomlError } from 'smol-toml'
import { findDuration } from '../../../lib/amount.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { type JsonPlace, listOf, membersOf, refuse, textOf } from '../../../lib/json/json-place.ts'
import { decodePem, decodeText, describeReadError } from '../../../lib/text-file.ts'

/** The certificates for connections to a registry, in PEM format. */
export type Certificates = {
  /** CA certificates to trust in addition to the host's. */
  readonly authorities: readonly string[]
  /** Client certificates and their private keys, for registries that require them. */
  readonly own: readonly { readonly cert: string; readonly key: string }[]
}

/** The configuration of one endpoint that serves a registry's images. */
export type HostEntry = {
  /**
   * The address of a mirror or registry server, as written in the configuration file. Empty if the
   * file sets no address, in which case the registry's default address is used.
   */
  readonly address: string
  /**
   * `canResolve`: tags may be resolved to digests at this registry address. `canPull`: image data
   * may be downloaded from it.
   */
  readonly canResolve: boolean
  readonly canPull: boolean
  readonly skipsVerify: boolean
  /** Whether the registry address already contains the full API path. If not, `/v2` is appended. */
  readonly isWhole: boolean
  readonly headers: Readonly<Record<string, string>>
  readonly certificates: Certificates
  /**
   * The connect timeout for this endpoint, in milliseconds. Undefined if `hosts.toml` does not set
   * one.
   */
  readonly dialMs: number | undefined
}

export type HostConfig = {
  /** The registry's mirrors. They are tried before the registry itself, in this order. */
  readonly mirrors: readonly HostEntry[]
  readonly server: HostEntry
}

const FOLDERS = ['/etc/containerd/certs.d', '/etc/docker/certs.d']
const FILE = 'hosts.toml'
const MEMBERS = [
  'capabilities',
  'ca',
  'client',
  'skip_verify',
  'override_path',
  'header',
  'dial_timeout',
]

const NO_CERTIFICATES: Certificates = { authorities: [], own: [] }
const PLAIN_ENTRY: HostEntry = {
  address: '',
  canResolve: true,
  canPull: true,
  skipsVerify: false,
  isWhole: false,
  headers: {},
  certificates: NO_CERTIFICATES,
  dialMs: undefined,
}
export const NO_HOST_CONFIG: HostConfig = { mirrors: [], server: PLAIN_ENTRY }

/**
 * Reads the configuration of a registry. Throws SwarmError `failed-precondition` if a setting is
 * invalid. The error names the file and the setting.
 */
export async function readHostConfig(
  registry: string,
  folders: readonly string[] = FOLDERS,
): Promise<HostConfig> {
  for (const folder of folders.flatMap((root) => listFolders(root, registry))) {
    const names = (await readdir(folder).catch(() => undefined))?.sort()
    if (names === undefined) continue
    try {
      if (!names.includes(FILE))
        return {
          mirrors: [],
          server: { ...PLAIN_ENTRY, certificates: await readCertificates(folder, names) },
        }
      return await readToml(folder)
    } catch (cause) {
      const reason = explain(cause)
      const message = `registry ${registry} has an invalid configuration in ${folder}: ${reason}`
      throw new SwarmError('failed-precondition', message, { cause })
    }
  }
  return NO_HOST_CONFIG
}

/**
 * Returns the folders that may contain the registry's configuration. As in containerd, there are
 * three candidates for the registry `host:5000`:
 * - `host_5000_`, for file systems that forbid colons.
 * - `host:5000`.
 * - `_default`, for all registries without a folder of their own.
 */
function listFolders(root: string, registry: string): readonly string[] {
  const names = [registry.replace(/:(\d+)$/, '_$1_'), registry, '_default']
  return [...new Set(names)].map((name) => join(root, name))
}

async function readCertificates(folder: string, names: readonly string[]): Promise<Certificates> {
  const read = (name: string): Promise<string> => readPem(join(folder, name))
  const authorities = names.filter((name) => name.endsWith('.crt')).map(read)
  const own = names
    .filter((name) => name.endsWith('.cert'))
    .map(async (name) => ({
      cert: await read(name),
      key: await read(name.replace(/cert$/, 'key')),
    }))
  return { authorities: await Promise.all(authorities), own: await Promise.all(own) }
}

async function readToml(folder: string): Promise<HostConfig> {
  const json: unknown = parse(decodeText(await readFile(join(folder, FILE)), join(folder, FILE)))
  const root = { json, path: FILE }
  const at = knownMembersOf(root, [...MEMBERS, 'server', 'host'])
  const hosts = at('host')
  const addresses = Object.keys(hosts.json ?? {})
  const host = membersOf(hosts, addresses)
  const mirrors = addresses.map((address) => {
    const place = host(address)
    return readEntry(folder, address, knownMembersOf(place, MEMBERS))
  })
  return {
    mirrors: await Promise.all(mirrors),
    server: await readEntry(folder, textOf(at('server')), at),
  }
}

async function readEntry(
  folder: string,
  address: string,
  at: (name: string) => JsonPlace,
): Promise<HostEntry> {
  const capabilities = listOf(at('capabilities'), textOf)
  const isAble = (capability: 'pull' | 'resolve'): boolean =>
    capabilities.length === 0 || capabilities.includes(capability)
  const read = (path: string): Promise<string> => readPem(resolve(folder, path))
  const own = listOneOrMore(at('client')).map(async (place) => {
    // The certificate and the key can be in two files, or together in one file.
    const [cert = '', key = cert] = listOneOrMore(place).map(textOf)
    return { cert: await read(cert), key: await read(key) }
  })
  return {
    address,
    canResolve: isAble('resolve'),
    canPull: isAble('pull'),
    skipsVerify: isTrue(at('skip_verify')),
    isWhole: isTrue(at('override_path')),
    headers: readHeaders(at('header')),
    certificates: {
      authorities: await Promise.all(listOneOrMore(at('ca')).map((place) => read(textOf(place)))),
      own: await Promise.all(own),
    },
    dialMs: readDuration(at('dial_timeout')),
  }
}

async function readPem(path: string): Promise<string> {
  try {
    return decodePem(await readFile(path))
  } catch (cause) {
    throw new Error(`${path} cannot be read: ${describeReadError(cause)}`, { cause })
  }
}

/**
 * Returns only the first line of the TOML parser's error message, because the remaining lines quote
 * the file's contents.
 */
function explain(cause: unknown): string {
  const reason = describeReadError(cause).split('\n', 1)[0] ?? ''
  if (!(cause instanceof TomlError)) return reason
  return `${FILE}, line ${cause.line}, column ${cause.column}: ${reason}`
}

/**
 * Returns a function that looks up settings in one section of `hosts.toml`. `names` lists the
 * supported settings. All other settings are silently ignored.
 */
function knownMembersOf(place: JsonPlace, names: readonly string[]): (name: string) => JsonPlace {
  const json = place.json ?? {}
  const isTable = typeof json === 'object' && !Array.isArray(json)
  const known = isTable
    ? Object.fromEntries(Object.entries(json).filter(([name]) => names.includes(name)))
    : json
  return membersOf({ ...place, json: known }, names)
}

function readDuration(place: JsonPlace): number | undefined {
  const text = textOf(place)
  if (text === '') return undefined
  const nanoseconds = findDuration(text)
  if (nanoseconds === undefined) throw refuse(place, 'must be a duration such as "5s"')
  return nanoseconds / 1e6
}

/**
 * Reads the custom HTTP headers from a section of `hosts.toml`. If a header has several values, the
 * values are joined with commas.
 */
function readHeaders(place: JsonPlace): Readonly<Record<string, string>> {
  const names = Object.keys(place.json ?? {})
  const at = membersOf(place, names)
  return Object.fromEntries(
    names.map((name) => [name.toLowerCase(), listOneOrMore(at(name)).map(textOf).join(', ')]),
  )
}

function listOneOrMore(place: JsonPlace): readonly JsonPlace[] {
  if (place.json === undefined) return []
  return Array.isArray(place.json) ? listOf(place, (item) => item) : [place]
}

function isTrue(place: JsonPlace): boolean {
  const json = place.json ?? false
  if (typeof json !== 'boolean') throw refuse(place, 'must be true or false')
  return json
}
