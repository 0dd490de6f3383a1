#!/bin/sh
# Runs the program from the platform's package. This is the `pinfold` command of a package that
# comes from a registry; publish.mjs stores it as native/pinfold.bin.
#
# The program replaces this process, so it receives each signal once. A parent that forwarded
# signals would deliver Ctrl-C twice, and `pinfold work` kills its tasks on the second signal.

# Modules that NODE_OPTIONS preloads could print to stdout, or wait for a debugger.
program=$(NODE_OPTIONS='' LAUNCHER=$0 node -e '
  const { join } = require("node:path");
  const launcher = require("node:fs").realpathSync(process.env.LAUNCHER);
  try {
    // Without node_modules, Yarn relies on a resolver that it passes in NODE_OPTIONS.
    const [project, unplugged] = launcher.split("/.yarn/unplugged/");
    if (unplugged) require(join(project, ".pnp.cjs")).setup();
    console.log(require(join(launcher, "../../dist/host/binaries.js")).platformProgram());
  } catch (error) {
    console.error(error.message);
    process.exitCode = 1;
  }
') || exit
exec "$program" "$@"
