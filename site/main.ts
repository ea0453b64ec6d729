/** `npm run docs` builds the manual's website. With `--serve`, it then serves it. */
import { parseArgs } from 'node:util'
import { buildSite } from './build.ts'
import { serveSite } from './serve.ts'

const { values } = parseArgs({ options: { serve: { type: 'boolean' } } })
const folder = buildSite()
console.log(`The manual is at ${values.serve ? (await serveSite(folder)).url : folder}`)
