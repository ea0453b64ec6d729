/** `npm run docs:reference` rewrites the generated pages of the manual. */
import { replaceFolder } from '../folder.ts'
import { generatePages, REFERENCE } from './pages.ts'

replaceFolder(REFERENCE, await generatePages())
