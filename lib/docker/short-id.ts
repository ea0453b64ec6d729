/** Shortens the ids of containers, images and layers as Docker does. */

/** Docker shows this many characters of an id. A container's default hostname is its short id. */
export const SHORT_ID_LENGTH = 12
