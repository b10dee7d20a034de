#!/usr/bin/env node
/** The entry point of the `jangada` executable. It loads only the code that the command needs. */

// Ignore SIGUSR1. By default it starts Node's debugger, through which any local user could run code in this
// process.
process.on("SIGUSR1", () => undefined);
const argv = process.argv.slice(2);
// For `serve` (also the default command), re-execute this process with Node.js options that suit the machine,
// such as the heap size. Do the same for `doctor`, so that it reports the heap size that `serve` would get.
if (/^(?:serve$|doctor$|--(?!help$|version$))/.test(argv[0] ?? "serve"))
  await (await import("./base/restart-sized.ts")).sizeProcess(argv);
else await (await import("./client-program.ts")).runIfClientCommand(argv);
await (await import("./program.ts")).runProgramAndExit(argv);
