/** Fetches what a stack keeps beside its Compose files, for a deployment (docs/stack-settings.md). */
import type { StoredEnv } from '../../lib/compose/read-file.ts'
import { isCode, messageOf } from '../../lib/errors.ts'
import type { StackSettingsJson } from '../../rules/api/stack-settings.ts'
import { toStoredEnv } from '../../rules/stack/stored-env.ts'
import type { Invocation } from '../command.ts'

export type StoredSettings = Pick<StackSettingsJson, 'Routes' | 'Services' | 'Preview'> & {
  readonly env: StoredEnv
  /** For the variables that another token has written or removed, its name in place of the value. */
  readonly authors?: StoredEnv
  readonly envRevision: number
}

/** A caller who may not read them gets none. The leader refuses its deployment if there are any. */
export async function fetchSettings(
  { client, world }: Pick<Invocation, 'client' | 'world'>,
  name: string,
): Promise<StoredSettings> {
  let hasVariables = false
  try {
    const { Routes, Services, ...shown } = await client.ask('GET /stacks/:name/settings', { name })
    hasVariables = shown.Variables.length > 0
    // The audit log records each call for the values. A removed variable has an author too.
    const {
      Revision,
      Variables,
      Authors = [],
    } = shown.Revision > 0
      ? await client.ask('POST /stacks/:name/env/values', { name })
      : { Revision: shown.Revision, Variables: [] }
    const env = toStoredEnv(Variables.map((v) => ({ file: v.File, name: v.Name, value: v.Value })))
    const authors = toStoredEnv(
      Authors.map((v) => ({ file: v.File, name: v.Name, value: v.Token })),
    )
    const { Preview } = shown
    return { Routes, Services, env, authors, envRevision: Revision, Preview }
  } catch (error) {
    if (!isCode(error, 'permission-denied')) throw error
    if (hasVariables)
      world.warn(`note: the stack's stored variables are left out: ${messageOf(error)}`)
    return { Routes: [], Services: [], env: new Map(), envRevision: 0 }
  }
}
