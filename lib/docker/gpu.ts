/** Names GPUs as devices of the Container Device Interface (CDI). */

/** The CDI device kind for NVIDIA GPUs, as written by `nvidia-ctk` to a node's CDI files. */
export const GPU = 'nvidia.com/gpu'
