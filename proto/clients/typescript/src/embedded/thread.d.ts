// The lease thread as one script with its dependencies. scripts/embed.mjs writes the code.

export const THREAD_SCRIPT: string;
