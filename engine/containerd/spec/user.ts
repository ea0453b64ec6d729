/**
 * Resolves a container's user to numeric IDs, as Docker does. The user is given as `USER[:GROUP]`,
 * by name or ID. Names are looked up in the image's /etc/passwd and /etc/group, which `rootfs.ts`
 * reads.
 */
import { SwarmError } from '../../../lib/errors.ts'

export type ContainerUser = {
  readonly uid: number
  readonly gid: number
  /**
   * The IDs of the user's supplementary groups. As in Docker, they include the primary group.
   * Otherwise a program could drop that group by changing its GID, and so bypass file permissions
   * that deny the group access.
   */
  readonly additionalGids: readonly number[]
}

export type UserFiles = {
  /**
   * `passwd` and `group` hold the contents of the image's /etc/passwd and /etc/group. Each is empty
   * if its file does not exist.
   */
  readonly passwd: string
  readonly group: string
}

type Account = { readonly name: string; readonly uid: number; readonly gid: number }
type Group = { readonly name: string; readonly gid: number; readonly members: readonly string[] }

const ID_MAX = 2 ** 31 - 1
/** A container's /etc/passwd or /etc/group counts as empty if it is larger than this. */
export const USER_FILE_BYTES_MAX: number = 4 * 1024 * 1024

/**
 * Returns a container's user and group IDs. An empty `user` means root. `further` lists the extra
 * groups that the service adds. Throws SwarmError `invalid-argument` with Docker's wording if a
 * name is unknown.
 */
export function resolveUser(
  user: string,
  files: UserFiles,
  further: readonly string[] = [],
): ContainerUser {
  const [userPart = '', groupPart = ''] = user.split(':', 2)
  const account = findAccount(userPart, parsePasswd(files.passwd))
  const groups = parseGroup(files.group)
  const furtherGids = further.map((group) => findGid(group, groups))
  if (groupPart !== '') {
    const gid = findGid(groupPart, groups)
    return { uid: account.uid, gid, additionalGids: [...new Set([gid, ...furtherGids])] }
  }
  const additionalGids = groups
    .filter((group) => account.name !== '' && group.members.includes(account.name))
    .map((group) => group.gid)
  const all = new Set([account.gid, ...additionalGids, ...furtherGids])
  return { uid: account.uid, gid: account.gid, additionalGids: [...all] }
}

/**
 * Whether the image's /etc/passwd and /etc/group must be read to resolve this user and these groups
 * to IDs.
 */
export function needsUserFiles(user: string, further: readonly string[] = []): boolean {
  return !/^\d+:\d+$/.test(user) || !further.every((group) => /^\d+$/.test(group))
}

function findAccount(text: string, accounts: readonly Account[]): Account {
  const uid = parseId(text)
  const wanted = text === '' ? 0 : uid
  const byName = accounts.find((account) => account.name === text)
  const byUid = accounts.find((account) => account.uid === wanted)
  const found = byName ?? byUid
  if (found !== undefined) return found
  if (wanted !== undefined) return { name: '', uid: wanted, gid: 0 }
  throw new SwarmError(
    'invalid-argument',
    `unable to find user ${text}: no matching entries in passwd file`,
    { facts: { user: text } },
  )
}

function findGid(text: string, groups: readonly Group[]): number {
  const gid = groups.find((group) => group.name === text)?.gid ?? parseId(text)
  if (gid !== undefined) return gid
  throw new SwarmError(
    'invalid-argument',
    `unable to find group ${text}: no matching entries in group file`,
    { facts: { group: text } },
  )
}

function parsePasswd(text: string): readonly Account[] {
  return parseLines(text).flatMap(([name = '', , uidText = '', gidText = '']) => {
    const uid = parseId(uidText)
    const gid = parseId(gidText)
    return name === '' || uid === undefined || gid === undefined ? [] : [{ name, uid, gid }]
  })
}

function parseGroup(text: string): readonly Group[] {
  return parseLines(text).flatMap(([name = '', , gidText = '', members = '']) => {
    const gid = parseId(gidText)
    return name === '' || gid === undefined ? [] : [{ name, gid, members: members.split(',') }]
  })
}

function parseLines(text: string): readonly (readonly string[])[] {
  const lines = text.split('\n').map((line) => line.trim())
  return lines
    .filter((line) => line !== '' && !line.startsWith('#'))
    .map((line) => line.split(':').map((field) => field.trim()))
}

function parseId(text: string): number | undefined {
  if (!/^\d{1,10}$/.test(text)) return undefined
  const id = Number(text)
  return id <= ID_MAX ? id : undefined
}
