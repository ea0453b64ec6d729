/** Turns the form for a Git repository into the settings of a following, its secret and its command. */
import { splitLines } from './format.js'
import { joinParts } from './secrets.js'

/** @import { BranchSettingsJson } from '../../rules/api/following.ts' */
/** @typedef {ReturnType<typeof toGitForm>} GitForm */

/** @param {BranchSettingsJson} [stored] */
export function toGitForm(stored) {
  return {
    repository: stored?.Repository ?? '',
    branch: stored?.Branch === 'HEAD' ? '' : (stored?.Branch ?? ''),
    files: stored?.Files?.join(', ') ?? '',
    token: '',
    authority: '',
    privateKey: '',
    serverKey: '',
  }
}

/** @param {string} repository */
export function usesSsh(repository) {
  return /^\s*(?:ssh:\/\/|[\w.-]+@)/i.test(repository)
}

/**
 * Returns whether the stored secret may serve the address. It must not reach another server unasked.
 * @param {BranchSettingsJson | undefined} stored @param {string} repository
 */
export function canKeepSecret(stored, repository) {
  /** @param {string} address */
  const serverOf = (address) => /^(?:\w+:\/\/[^/]*|[^:]*)/.exec(address.trim())?.[0]
  return (
    stored?.CredentialsSecret !== undefined && serverOf(stored.Repository) === serverOf(repository)
  )
}

/**
 * The settings that the form does not show stay as they are stored.
 * @param {GitForm} form
 * @param {{ stored: BranchSettingsJson | undefined, keepsSecret: boolean, secretName: string }} context
 */
export function describeFollowing(form, { stored, keepsSecret, secretName }) {
  const text = usesSsh(form.repository)
    ? joinParts(form.privateKey, form.serverKey)
    : joinParts(form.token, form.authority)
  const secrets = keepsSecret || text === '' ? [] : [{ name: secretName, text }]
  const body = {
    ...stored,
    Repository: form.repository.trim(),
    Branch: form.branch.trim() || undefined,
    Files: splitLines(form.files.replaceAll(',', '\n')),
    CredentialsSecret: (keepsSecret ? stored?.CredentialsSecret : secrets[0]?.name) ?? '',
  }
  const { Interval = 60e9 } = body
  const flags = Object.entries({
    // An address with a login in it is refused, and must not be shown a second time.
    repository: [body.Repository.replace(/^(https:\/\/)[^/]*@/i, '$1') || 'URL'],
    branch: [body.Branch],
    file: body.Files,
    'credentials-secret': [body.CredentialsSecret],
    'webhook-secret': [body.WebhookSecret],
    interval: [Interval === 60e9 ? '' : `${Interval / 1e9}s`],
    profile: body.Profiles ?? [],
    'env-file': body.EnvFiles ?? [],
    env: Object.entries(body.Env ?? {}).map((pair) => pair.join('=')),
  }).flatMap(([flag, values]) => values.flatMap((value) => (value ? [`--${flag}`, value] : [])))
  return { body, secrets, flags: [...flags, ...(body.Prune ? ['--prune'] : [])] }
}

/** Reads lines such as `web=shop.example.com`. Throws if a line lacks its service. @param {string} text */
export function parseRoutes(text) {
  return splitLines(text).map((line, at) => {
    const [, Service, Route] = /^([\w.-]+) *= *(.+)$/.exec(line) ?? []
    if (Service === undefined || Route === undefined)
      throw new Error(`route ${at + 1} names no service: write it like web=shop.example.com`)
    return { Service, Route }
  })
}
