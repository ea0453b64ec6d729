/** Gives tests the real `Programs` without a keeper: the test's own process starts them. */
import type { Programs } from '../engine/runtime/programs.ts'
import { startProgram } from '../node/keeper/start-program.ts'
import { newPrograms } from '../node/programs.ts'

/** Returns programs whose sockets are in `folder`. */
export function newLocalPrograms(folder: string): Programs {
  return newPrograms(
    { startProgram: (request) => startProgram({ kind: 'start-program', ...request }) },
    folder,
  )
}
