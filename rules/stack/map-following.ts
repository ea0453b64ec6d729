/**
 * Converts the top-level key `x-tsswarm.follow` of a Compose file to the settings with which a stack
 * follows a branch, and back (docs/deploy-from-git.md).
 */

import { at, compact, type Json, type JsonObject } from '../../lib/json/json.ts'
import type { BranchSettingsJson } from '../api/following.ts'
import { nanoseconds } from './mapping.ts'

const FIELDS = Object.entries({
  repository: 'Repository',
  branch: 'Branch',
  files: 'Files',
  profiles: 'Profiles',
  env_files: 'EnvFiles',
  env: 'Env',
  prune: 'Prune',
  credentials_secret: 'CredentialsSecret',
  webhook_secret: 'WebhookSecret',
} satisfies Record<string, keyof BranchSettingsJson>)

/** Returns the settings in the format of the API, or undefined if the project has none. */
export function mapFollowing(model: Json): BranchSettingsJson | undefined {
  const given = at(model, 'x-tsswarm', 'follow')
  if (given === undefined) return undefined
  const fields = FIELDS.map(([key, field]) => [field, at(given, key)])
  return compact({ ...Object.fromEntries(fields), Interval: nanoseconds(at(given, 'interval')) })
}

export function exportFollowing(settings: BranchSettingsJson | undefined): JsonObject | undefined {
  if (settings === undefined) return undefined
  const keys = FIELDS.map(([key, field]) => [key, settings[field]])
  const interval = `${Number(settings.Interval) / 1e9}s`
  return compact({ ...Object.fromEntries(keys), interval })
}
