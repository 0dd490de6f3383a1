// Prints the path of the child, as seen from the file in the argument of `node -e`. It prints
// nothing if the package is missing.
//
// A module that `NODE_OPTIONS` preloads can print too, fill the pipe, or keep the process alive.
// The program therefore puts the path between NUL bytes, writes it in blocking mode, and exits.
try {
  const child = require("node:module").createRequire(process.argv[1]).resolve("pinfold/child");
  process.stdout._handle?.setBlocking?.(true);
  require("node:fs").writeSync(1, `\0${child}\0`);
} finally {
  process.exit(0);
}
