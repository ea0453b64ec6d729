/**
 * Describes the frames in which Docker sends stdout and stderr over one connection.
 * `api/containers/frame.ts` writes them, and `cli/frames.ts` reads them.
 */

/** The first byte of a frame names its stream. `error` carries the daemon's own errors. */
export const STREAMS = { stdout: 1, stderr: 2, error: 3 } as const

export const FRAME_HEADER_BYTES = 8
