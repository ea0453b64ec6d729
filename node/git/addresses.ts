/**
 * Decides where a submodule is fetched from, and which servers get the credentials. The addresses
 * come from a commit, so nothing here trusts them. `commit-files.ts` does the fetching.
 */
import { refusal } from '../../lib/errors.ts'
import { trimEndOf } from '../../lib/trim-end.ts'
import { parseRepository, type Repository } from '../../rules/git-settings.ts'

const PARTS = /^(\w+:\/\/[^/]*\/|[^@]*@(?:\[.*?\]|[^:]*):)(.*)$/s

type Address = Repository & {
  /** The text before the path, such as `https://HOST/` or `USER@HOST:`. */
  readonly server: string
  readonly path: string
}

function parseAddress(address: string): Address {
  const [, server = '', path = ''] = PARTS.exec(address) ?? []
  return { ...parseRepository(address), server, path: trimEndOf(path, '/') }
}

/** Returns whether the credentials for the followed repository may be used for this address. */
export function sharesCredentials(address: string, followed: string): boolean {
  const [other, own] = [parseRepository(address), parseRepository(followed)]
  if (other.transport !== own.transport || other.host !== own.host) return false
  // SSH never sends the key itself, and it accepts only the servers that the secret names.
  return own.transport === 'ssh' || URL.parse(address)?.port === URL.parse(followed)?.port
}

/**
 * Returns the addresses to try for a submodule, in their order. `url` is from the `.gitmodules` of
 * the repository `parent`. The credentials fit one transport, so an address may change its own.
 */
export function listSubmoduleAddresses(
  url: string,
  { parent, followed }: { readonly parent: string; readonly followed: string },
): readonly string[] {
  if (url === '')
    throw refusal('.gitmodules has no address for it: add one, or remove the submodule')
  // Some servers put a user name into the address that they offer for cloning.
  const written = /^\.\.?\//.test(url)
    ? resolveRelative(url, parent)
    : url.replace(/^(https:\/\/)[^/]*@/i, '$1')
  const { transport, host, path } = parseAddress(written)
  if (sharesCredentials(written, followed)) return [written]
  const own = parseAddress(followed)
  const bare = path.replace(/^\//, '')
  const withCredentials = host === own.host && transport !== own.transport
  if (transport === 'https') return withCredentials ? [own.server + bare, written] : [written]
  return [withCredentials ? own.server + bare : `https://${host}/${bare}`]
}

function resolveRelative(url: string, parent: string): string {
  const { server, path } = parseAddress(parent)
  const names = path.split('/')
  for (const name of url.split('/').filter((each) => each !== '' && each !== '.'))
    if (name !== '..') names.push(name)
    else if (names.pop() === undefined)
      throw refusal('its relative address leaves the server: correct it in .gitmodules')
  return server + names.join('/')
}

/** Returns the address of the LFS server that belongs to a repository with an HTTPS address. */
export function toLfsAddress(address: string): string {
  const { server, path } = parseAddress(address)
  return `${server}${path.replace(/\.git$/, '')}.git/info/lfs`
}

/** Returns the arguments with which ssh finds the server of a repository, and the path there. */
export function splitSshAddress(address: string): {
  readonly target: readonly string[]
  readonly path: string
} {
  const { server, host, path } = parseAddress(address)
  const [, user] = /^(?:\w+:\/\/)?([\w.-]+)@/.exec(server) ?? []
  const [, port] = /:(\d+)\/$/.exec(server) ?? []
  const flags = [...(user ? ['-l', user] : []), ...(port ? ['-p', port] : [])]
  return {
    target: [...flags, host.replace(/[[\]]/g, '')],
    path: server.endsWith('/') ? `/${path.replaceAll('%20', ' ')}` : path,
  }
}
