/** Collects the generated pages. `main.ts` saves them, and a test compares them with the files. */
import { join } from 'node:path'
import { loadAll } from '../../cli/command-list.ts'
import { newOpenApiDocument } from '../../rules/api/openapi.ts'
import type { Pages } from '../markdown.ts'
import { formatApi } from './api.ts'
import { formatCommands, formatSettings } from './commands.ts'
import { formatCompose } from './compose.ts'

export const REFERENCE: string = join(import.meta.dirname, '../../docs/reference')

/** Returns all pages, by their paths in the folder `REFERENCE`. */
export async function generatePages(): Promise<Pages> {
  return new Map([
    ...formatCommands(await loadAll()),
    ['compose.md', formatCompose()],
    ['settings.md', formatSettings()],
    ...formatApi(newOpenApiDocument('')),
  ])
}
