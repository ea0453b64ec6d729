/**
 * Checks the settings with which a stack follows a branch (docs/deploy-from-git.md). The address
 * becomes an argument of `git`, so only plain HTTPS and SSH addresses pass.
 */
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../lib/clock.ts'
import { cleanPath } from '../lib/compose/host-path.ts'
import { refusal } from '../lib/errors.ts'
import { type BranchSettings, emptyBranchSettings } from '../proto/gen/branches.ts'
import { DEFAULT_BRANCH } from './git/default-branch.ts'

export const DEFAULT_BRANCH_SETTINGS: BranchSettings = {
  ...emptyBranchSettings,
  branch: DEFAULT_BRANCH,
  everyMs: MINUTE_MS,
}
/** The variable that holds the commit's id in the Compose files. */
export const COMMIT_VARIABLE = 'GIT_COMMIT'

const TEXT_LENGTH_MAX = 1_000
const ITEMS_MAX = 50
const HOST = String.raw`(?<host>[a-z\d][a-z\d.-]*|\[[a-f\d:]+\])`
const USER = String.raw`\w[\w.-]*@`
const PATH = String.raw`[\w~][\w.~%+/@-]*`
/** Git decodes an SSH address before it looks for the host, so an escape could name another one. */
const SSH_PATH = String.raw`[\w~](?:[\w.~+/@-]|%20)*`
const ADDRESSES = [
  ['https', new RegExp(String.raw`^https://${HOST}(?::\d{1,5})?/${PATH}$`, 'i')],
  ['ssh', new RegExp(String.raw`^ssh://(?:${USER})?${HOST}(?::\d{1,5})?/${SSH_PATH}$`, 'i')],
  ['ssh', new RegExp(`^${USER}${HOST}:/?${PATH}$`, 'i')],
] as const
/** Matches the branch names that `git check-ref-format` refuses. */
const BAD_BRANCH = /^$|[\s~^:?*[\\\p{C}]|\.\.|@\{|(?:^|\/)[./]|[./]$|\.lock(?:\/|$)/u

export type Repository = { readonly transport: 'https' | 'ssh'; readonly host: string }

/** The error does not quote the address, because it may hold a token. */
export function parseRepository(address: string): Repository {
  for (const [transport, pattern] of address.length > TEXT_LENGTH_MAX ? [] : ADDRESSES) {
    const host = pattern.exec(address)?.groups?.['host']
    if (host !== undefined) return { transport, host: host.toLowerCase() }
  }
  throw refusal(
    /^https:\/\/[^/]*@/.test(address)
      ? 'the address of the repository has a login in it: store USER:TOKEN as a secret, and name that with --credentials-secret'
      : 'invalid address of the repository: use https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH',
  )
}

export function checkBranchSettings(settings: BranchSettings): void {
  const { repository, branch, files, profiles, variableFiles, variables, everyMs } = settings
  if (parseRepository(repository).transport === 'ssh' && settings.credentialsSecret === '')
    throw refusal(
      "SSH needs a private key and the server's key: store both as one secret, and name it with --credentials-secret",
    )
  const lists = [files, profiles, variableFiles, [...variables].map((pair) => pair.join('='))]
  const texts = [branch, settings.credentialsSecret, settings.webhookSecret, ...lists.flat()]
  if (lists.some(({ length }) => length > ITEMS_MAX))
    throw refusal(`a following can have ${ITEMS_MAX} files, profiles and variables of each kind`)
  if (texts.some((text) => text.length > TEXT_LENGTH_MAX || text.includes('\0')))
    throw refusal(`a setting can have ${TEXT_LENGTH_MAX} characters, and no NUL character`)
  if (BAD_BRANCH.test(branch)) throw refusal(`"${branch}" is not the name of a branch or a tag`)
  for (const path of [...files, ...variableFiles])
    if (/^(?:\/|\.\.?(?:\/|$)|-$)/.test(cleanPath(path)))
      throw refusal(`"${path}" is not a file of the repository: write its path from the root`)
  for (const name of variables.keys())
    if (!/^[a-z_]\w*$/i.test(name) || name === COMMIT_VARIABLE)
      throw refusal(`"${name}" cannot be the name of a variable`)
  if (everyMs !== 0 && (everyMs < SECOND_MS || everyMs > DAY_MS))
    throw refusal('the time between two checks must be from 1s to 24h, or 0 for no polling')
  if (everyMs === 0 && settings.webhookSecret === '')
    throw refusal('without polling, only a webhook finds new commits: add --webhook-secret')
}

/** Returns the first characters of a commit's id. */
export function shortCommit(commit: string): string {
  return commit.slice(0, 7)
}
