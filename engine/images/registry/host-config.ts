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
import { findDuration, GO_UNITS } from '../../../lib/amount.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { Fields } from '../../../lib/json/json-fields.ts'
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
  const fields = new Fields(json, FILE)
  const hosts = fields.object('host', (table) =>
    table.names().map((address) => ({ address, host: table.object(address, (host) => host) })),
  )
  return {
    mirrors: await Promise.all(hosts.map(({ address, host }) => readEntry(folder, address, host))),
    server: await readEntry(folder, fields.text('server'), fields),
  }
}

async function readEntry(folder: string, address: string, fields: Fields): Promise<HostEntry> {
  const capabilities = fields.texts('capabilities')
  const isAble = (capability: 'pull' | 'resolve'): boolean =>
    capabilities.length === 0 || capabilities.includes(capability)
  const read = (path: string): Promise<string> => readPem(resolve(folder, path))
  const own = fields.oneOrMore('client', async (clients, client) => {
    // The certificate and the key can be in two files, or together in one file.
    const [cert = '', key = cert] = readTexts(clients, client)
    return { cert: await read(cert), key: await read(key) }
  })
  return {
    address,
    canResolve: isAble('resolve'),
    canPull: isAble('pull'),
    skipsVerify: fields.flag('skip_verify'),
    isWhole: fields.flag('override_path'),
    headers: fields.object('header', readHeaders),
    certificates: {
      authorities: await Promise.all(readTexts(fields, 'ca').map(read)),
      own: await Promise.all(own),
    },
    dialMs: readDuration(fields, 'dial_timeout'),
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

function readDuration(fields: Fields, name: string): number | undefined {
  const text = fields.text(name)
  if (text === '') return undefined
  const nanoseconds = findDuration(text, GO_UNITS)
  if (nanoseconds === undefined) throw fields.refuse(name, 'must be a duration such as "5s"')
  return nanoseconds / 1e6
}

/**
 * Reads the custom HTTP headers from a section of `hosts.toml`. If a header has several values, the
 * values are joined with commas.
 */
function readHeaders(fields: Fields): Readonly<Record<string, string>> {
  return Object.fromEntries(
    fields.names().map((name) => [name.toLowerCase(), readTexts(fields, name).join(', ')]),
  )
}

function readTexts(fields: Fields, name: string): readonly string[] {
  return fields.oneOrMore(name, (items, item) => items.text(item))
}
