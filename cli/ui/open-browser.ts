/** Opens a URL in the user's browser, if there is a graphical desktop. */
import { spawn } from 'node:child_process'
import type { World } from '../command.ts'
import { IS_WINDOWS } from '../local-files.ts'

/** Opens the URL in the browser. Failures are ignored, because the caller also prints the URL. */
export function openBrowser(url: string, env: World['env']): void {
  const program = env['BROWSER'] || findOpener(env)
  if (program === undefined) return
  spawn(program, program === 'rundll32' ? ['url.dll,FileProtocolHandler', url] : [url], {
    env,
    stdio: 'ignore',
    detached: true,
  })
    .on('error', () => undefined)
    .unref()
}

function findOpener(env: World['env']): string | undefined {
  if (env['SSH_CONNECTION']) return undefined
  if (process.platform === 'darwin') return 'open'
  if (IS_WINDOWS) return 'rundll32'
  return env['DISPLAY'] || env['WAYLAND_DISPLAY'] ? 'xdg-open' : undefined
}
