/**
 * Provides the released version of tsswarm for upgrade tests. It extracts the sources from the
 * local git history, installs the dependencies next to them, and caches the result in `.cache`.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { objectAt, parseJson, textAt } from '../lib/json/json.ts'

export const LAST_RELEASE = '5cd770a'

const ROOT = join(import.meta.dirname, '..')
const LOCK = 'package-lock.json'

/**
 * Returns the path to the released version's launcher. If the local Git repository does not have that
 * version's commit, throws an error that shows how to fetch it.
 */
export function makeReleasedTree(commit: typeof LAST_RELEASE, root: string = ROOT): string {
  const folder = join(root, '.cache', 'released', commit)
  const launcher = join(folder, 'cli', 'tsswarm')
  if (existsSync(folder)) return launcher
  if (spawnSync('git', ['-C', root, 'cat-file', '-e', `${commit}^{commit}`]).status !== 0)
    throw new Error(
      `the history of ${root} lacks the released commit ${commit}: get it with \`git fetch --unshallow\`, ` +
        'or clone without --depth',
    )
  const part = `${folder}.${process.pid}.part`
  rmSync(part, { recursive: true, force: true })
  mkdirSync(part, { recursive: true })
  const archive = execFileSync('git', ['-C', root, 'archive', commit], { maxBuffer: 1 << 30 })
  execFileSync('tar', ['-x', '-C', part], { input: archive })
  const installed = listPackages(root)
  if (listPackages(part).every((each) => installed.includes(each)))
    symlinkSync(join(root, 'node_modules'), join(part, 'node_modules'))
  else
    execFileSync(
      'npm',
      ['ci', '--omit=dev', '--no-audit', '--no-fund', '--prefer-offline', '--loglevel=error'],
      { cwd: part, stdio: ['ignore', 'ignore', 'inherit'] },
    )
  execFileSync(process.execPath, ['proto/generate.ts'], { cwd: part })
  // Another test may have been faster.
  if (existsSync(folder)) rmSync(part, { recursive: true })
  else renameSync(part, folder)
  return launcher
}

function listPackages(folder: string): readonly string[] {
  const packages = objectAt(parseJson(readFileSync(join(folder, LOCK), 'utf8')), 'packages')
  return Object.keys(packages)
    .filter(Boolean)
    .map((path) => `${path} ${textAt(packages, path, 'version')}`)
}

/** Returns the path to the archive that the released version's own builder makes for this machine. */
export function makeReleasedArchive(commit: typeof LAST_RELEASE): string {
  const folder = join(makeReleasedTree(commit), '..', '..')
  const archive = join(folder, 'archive.tar.gz')
  if (existsSync(archive)) return archive
  const script = `const { buildArchive } = await import('./cli/release/archive.ts')
    const options = { env: { XDG_CACHE_HOME: process.cwd() }, onProgress() {} }
    process.stdout.write((await buildArchive(process.arch, options)).path)`
  const args = ['--no-warnings', '--input-type=module', '--eval', script]
  renameSync(execFileSync(process.execPath, args, { cwd: folder, encoding: 'utf8' }), archive)
  return archive
}
