/**
 * A module load hook for Node's `--import` option. It plants a bug (mutant) in a source file as
 * Node loads it, before types are stripped. An environment variable names the mutant. Threads
 * without this hook run the original code, so one process can compare runs with and without the
 * bug.
 */
import { readFileSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { getMutant } from './list.ts'
import { plant } from './mutant.ts'
import { MUTANT_VARIABLE, urlOf } from './place.ts'

const name = process.env[MUTANT_VARIABLE]
if (name === undefined) throw new Error(`no mutant is named in ${MUTANT_VARIABLE}`)
const mutant = getMutant(name)
const url = urlOf(mutant)
// Apply the mutant (a deliberately planted bug) to the source text right away. A mutant that no
// longer matches the source then fails at startup, even if its file is never imported.
const source = plant(mutant, readFileSync(new URL(url), 'utf8'))

registerHooks({
  load: (loadedUrl, context, next) => {
    const loaded = next(loadedUrl, context)
    return loadedUrl === url ? { ...loaded, source } : loaded
  },
})
