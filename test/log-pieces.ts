/**
 * Reads a task's log files directly, without the container runtime. These files are written by the
 * keeper, the helper process that stores container output.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type LogPiece, readLogPiece } from '../engine/logs/log-file.ts'

/**
 * Returns all complete records from the log files in a directory, or an empty list if the directory
 * does not exist.
 */
export function readLogPieces(directory: string): readonly LogPiece[] {
  const pieces: LogPiece[] = []
  for (const name of existsSync(directory) ? readdirSync(directory).sort() : []) {
    const bytes = readFileSync(join(directory, name))
    for (let read = readLogPiece(bytes, 0); read; read = readLogPiece(bytes, read.end))
      pieces.push(read.piece)
  }
  return pieces
}

export function textOf(pieces: readonly LogPiece[]): string {
  return Buffer.concat(pieces.map((piece) => piece.text)).toString()
}
