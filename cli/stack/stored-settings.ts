/** Fetches what a stack keeps beside its Compose files, for a deployment (docs/stack-settings.md). */
import type { StoredEnv } from '../../lib/compose/read-file.ts'
import { isCode } from '../../lib/errors.ts'
import { toStoredEnv } from '../../lib/stack/stored-env.ts'
import type { StackSettingsJson } from '../../rules/api/stack-settings.ts'
import type { Client } from '../client.ts'

export type StoredSettings = Pick<StackSettingsJson, 'Routes' | 'Services'> & {
  readonly env: StoredEnv
  /** Undefined if the daemon is too old to store settings. */
  readonly envRevision: number | undefined
}

/** A caller who may not read them gets none. The leader refuses its deployment if there are any. */
export async function fetchSettings(client: Client, name: string): Promise<StoredSettings> {
  try {
    const { Routes, Services, ...shown } = await client.ask('GET /stacks/:name/settings', { name })
    // The audit log records each call for the values.
    const { Revision, Variables } =
      shown.Variables.length === 0
        ? { Revision: shown.Revision, Variables: [] }
        : await client.ask('POST /stacks/:name/env/values', { name })
    const env = toStoredEnv(Variables.map((v) => ({ file: v.File, name: v.Name, value: v.Value })))
    return { Routes, Services, env, envRevision: Revision }
  } catch (error) {
    const isOld = isCode(error, 'not-found')
    if (!isOld && !isCode(error, 'permission-denied')) throw error
    return { Routes: [], Services: [], env: new Map(), envRevision: isOld ? undefined : 0 }
  }
}
