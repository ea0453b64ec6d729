/**
 * Shortens the start of a program that imports this file first. Node.js would search for each module,
 * and compile each function at its first call. The *pack* is one file with the results of an earlier
 * start: where each import leads, each module's text, and the code of the functions that have run.
 *
 * A start that misses something writes a new pack. Single files are not compared, but the pack is
 * dropped when the program is unpacked again or npm changes the libraries. Nothing happens in a program
 * that runs the TypeScript sources, or without the launcher's `NODE_COMPILE_CACHE`.
 */
import {
  closeSync,
  fsyncSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { createRequire, isBuiltin, Module } from 'node:module'
import { constants, Script } from 'node:vm'

type Place = readonly [offset: number, textBytes: number, codeBytes: number]

type Index = {
  readonly stamp: string
  /** Maps a folder and the argument of an import in it to a file. */
  readonly links: Record<string, string>
  readonly places: Record<string, Place>
}

/** After this time, the start is over and Node.js loads the remaining modules. */
const START_MS = 1_000
/** The header has the offset and the length of the index, which follows the modules. */
const HEADER_BYTES = 32
const BUFFER_BYTES = 1_000_000
const WRAPPER = '(function (exports, require, module, __filename, __dirname) {'

class Pack {
  readonly #path: string
  readonly #index: Index
  readonly #loaded = new Map<string, { readonly text: string; readonly script: Script }>()
  readonly #codeHeader = readCodeHeader()
  #file: number | undefined
  #buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES)
  #hasMissed = false

  constructor(path: string, stamp: string) {
    this.#path = path
    this.#index = { stamp, links: {}, places: {} }
    try {
      this.#file = openSync(path, 'r')
      const [offset, length] = JSON.parse(this.#read(0, HEADER_BYTES).toString())
      const index: Index = JSON.parse(this.#read(offset, length).toString())
      if (index.stamp === stamp) this.#index = index
    } catch {
      // This start finds every module itself, and writes a pack.
    }
  }

  resolve(parent: Module, name: string): string {
    const key = `${parent.path} ${name}`
    const known = this.#index.links[key]
    if (known !== undefined) return known
    const path = createRequire(parent.filename).resolve(name)
    this.#index.links[key] = path
    this.#hasMissed = true
    return path
  }

  /** Returns undefined if the file is no CommonJS or JSON. */
  compile(filename: string): Script | undefined {
    const place = this.#index.places[filename]
    const bytes = place && this.#read(place[0], place[1] + place[2])
    const text = bytes?.toString('utf8', 0, place?.[1]) ?? wrap(filename)
    const cachedData = bytes?.subarray(place?.[1])
    const importModuleDynamically = constants.USE_MAIN_CONTEXT_DEFAULT_LOADER
    try {
      const script = new Script(text, { filename, cachedData, importModuleDynamically })
      this.#hasMissed ||= script.cachedDataRejected !== false
      this.#loaded.set(filename, { text, script })
      return script
    } catch {
      return undefined
    }
  }

  close(): void {
    // If the program has set a flag of V8, the next start would refuse the code.
    if (this.#hasMissed && readCodeHeader() === this.#codeHeader) this.#replace()
    if (this.#file !== undefined) closeSync(this.#file)
  }

  #replace(): void {
    const scratch = `${this.#path}.${process.pid}`
    let file: number | undefined
    try {
      file = openSync(scratch, 'w', 0o644)
      this.#write(file)
      renameSync(scratch, this.#path)
    } catch {
      // The folder is another user's, or the disk is full. The next start is only slower.
      if (file !== undefined) rmSync(scratch, { force: true })
    } finally {
      if (file !== undefined) closeSync(file)
    }
  }

  /** Writes piece by piece, because the C heap would keep the memory of one large buffer. */
  #write(file: number): void {
    const places: Index['places'] = {}
    let offset = 0
    const append = (data: string | Buffer): number => {
      writeFileSync(file, data)
      offset += Buffer.byteLength(data)
      return Buffer.byteLength(data)
    }
    append(' '.repeat(HEADER_BYTES))
    for (const [filename, { text, script }] of this.#loaded)
      places[filename] = [offset, append(text), append(script.createCachedData())]
    // Each command loads other modules, and they all share one pack.
    for (const [filename, [from, textBytes, codeBytes]] of Object.entries(this.#index.places)) {
      if (this.#loaded.has(filename)) continue
      places[filename] = [offset, textBytes, codeBytes]
      append(this.#read(from, textBytes + codeBytes))
    }
    const header = JSON.stringify([offset, append(JSON.stringify({ ...this.#index, places }))])
    writeSync(file, header, 0)
    // V8 does not check its code for damage, so a power cut must not leave half a pack.
    fsyncSync(file)
  }

  /** The next call overwrites the result. A buffer for each module would fragment the C heap. */
  #read(offset: number, length: number): Buffer {
    if (this.#buffer.length < length) this.#buffer = Buffer.allocUnsafeSlow(length)
    if (readSync(this.#file ?? -1, this.#buffer, 0, length, offset) === length)
      return this.#buffer.subarray(0, length)
    throw new Error(`${this.#path} is damaged: delete it`)
  }
}

/** The first 16 bytes of V8's code depend on its version and its flags. */
function readCodeHeader(): string {
  return new Script('').createCachedData().toString('hex', 0, 16)
}

function wrap(filename: string): string {
  const text = readFileSync(filename, 'utf8')
  return `${WRAPPER}${filename.endsWith('.json') ? 'module.exports = ' : ''}${text}\n})`
}

function useModulePack(folder: string, program: string): void {
  const lock = `${import.meta.dirname}/../../node_modules/.package-lock.json`
  const name = program.split(/[/\\]/).slice(-2).join('-')
  const stamp = `${statSync(program).ctimeMs} ${statSync(lock, { throwIfNoEntry: false })?.mtimeMs}`
  let pack: Pack | undefined = new Pack(`${folder}/${name}.pack`, stamp)
  const { cache } = createRequire(program)
  const requireNatively = Module.prototype.require

  function load(parent: Module, id: string): unknown {
    if (isBuiltin(id)) return requireNatively.call(parent, id)
    if (pack === undefined) return createRequire(parent.filename)(id)
    const filename = pack.resolve(parent, id)
    const known = cache[filename]
    if (known !== undefined) return known.exports
    const script = pack.compile(filename)
    if (script === undefined) return requireNatively.call(parent, filename)
    const own = Object.assign(new Module(filename), { filename })
    const require = Object.assign((other: string) => load(own, other), {
      resolve: (other: string) => createRequire(filename).resolve(other),
    })
    cache[filename] = own
    try {
      script.runInThisContext().call(own.exports, own.exports, require, own, filename, own.path)
    } catch (error) {
      delete cache[filename]
      throw error
    }
    own.loaded = true
    return own.exports
  }

  function end(): void {
    Module.prototype.require = requireNatively
    pack?.close()
    pack = undefined
  }

  Module.prototype.require = function (this: Module, id: string) {
    return load(this, id)
  }
  process.once('exit', end)
  setTimeout(end, START_MS).unref()
}

const folder = process.env['NODE_COMPILE_CACHE']
const program = process.argv[1]
if (folder && program?.endsWith('.js')) useModulePack(folder, program)
