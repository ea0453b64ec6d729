/**
 * The version of tsswarm, such as `0.1.0+3f9c2a1b`. The part after the plus names the build. It is
 * in the package.json of a release and of the start-up cache (`cli/start-cache.ts`).
 */
import manifest from '../../package.json' with { type: 'json' }

export const VERSION: string = manifest.version
