#!/usr/bin/env -S env${IFS}TSSWARM=1\_/bin/sh\_-c\_"exec\_/bin/sh\_\"\$@\"" node
// 2>/dev/null; [ ! -d /proc/self ] || exec /bin/sh "$(dirname "$(readlink -f -- "$0")")/tsswarm" "$@"; exec node "$0" "$@"
/**
 * The command that npm installs. On Linux, the two lines above start the script `tsswarm`, which
 * needs no `node` in PATH. Other systems give this file to Node.js (docs/contributing/clients.md).
 * It then runs the CLI in this process, from the cache that `start-cache.ts` builds. On Linux, it
 * leaves the daemon and a checkout to the script.
 */
const { accessSync, constants, mkdirSync, readFileSync, statSync } = require('node:fs')
const { basename, dirname, join } = require('node:path')

const root = dirname(__dirname)
const args = process.argv.slice(2)
const isPackage = basename(dirname(root)) === 'node_modules'
const isOld = Number.parseInt(process.versions.node, 10) < 26
const isForHost = ['daemon', 'keeper'].includes(args[0]) && !['-h', '--help'].includes(args[1])

function fail(message) {
  process.stderr.write(`tsswarm: ${message}\n`)
  process.exit(1)
}

function runScript() {
  process.removeAllListeners('warning')
  process.execve('/bin/sh', ['sh', join(__dirname, 'tsswarm'), ...args], process.env)
}

/** npm replaces all of a package's folders, so the age of one of them stands for all sources. */
function findTree(cache) {
  const current = join(cache, 'current')
  const builtMs = statSync(current, { throwIfNoEntry: false })?.mtimeMs ?? 0
  if (builtMs > statSync(__dirname).mtimeMs)
    return join(cache, readFileSync(current, 'utf8').trim())
}

function isWritable(folder) {
  try {
    mkdirSync(folder, { recursive: true })
    accessSync(folder, constants.W_OK)
    return true
  } catch {
    return false
  }
}

function buildTree(cache) {
  const { status } = require('node:child_process').spawnSync(
    process.execPath,
    [
      '--no-warnings',
      '--require',
      join(__dirname, 'strip-types.js'),
      join(__dirname, 'start-cache.ts'),
      root,
      cache,
    ],
    { stdio: ['ignore', 2, 2] },
  )
  if (status !== 0)
    fail(`run tsswarm once as the owner of ${root}, or set XDG_CACHE_HOME to a writable folder`)
  return join(cache, readFileSync(join(cache, 'current'), 'utf8').trim())
}

function runCli() {
  const { env } = process
  if (process.platform === 'win32') env.HOME ||= require('node:os').homedir()
  try {
    // This keeps secrets out of core dumps.
    require('node:fs').writeFileSync('/proc/self/coredump_filter', '0')
  } catch {
    // Only Linux has the setting.
  }
  if (!isPackage) return import('./main.ts')
  const own = join(root, '.cache', 'start')
  const users = join(
    env.XDG_CACHE_HOME || join(env.HOME || '/nonexistent', '.cache'),
    'tsswarm',
    root.replace(':', ''),
  )
  const tree = findTree(own) ?? findTree(users) ?? buildTree(isWritable(own) ? own : users)
  env.NODE_COMPILE_CACHE = join(tree, 'compiled')
  require('node:module').enableCompileCache(env.NODE_COMPILE_CACHE)
  process.argv[1] = join(tree, 'cli', 'main.js')
  require(process.argv[1])
}

if (isOld) fail(`Node.js 26 or later is needed, and this is ${process.version}: update it`)
else if (process.platform === 'linux' && (isForHost || !isPackage)) runScript()
else if (isForHost) fail("only Linux can run the daemon: set up a host with 'tsswarm machine add'")
else void runCli()
