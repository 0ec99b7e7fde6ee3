#!/usr/bin/env bash
# Usage: install.sh PYTHON DIR
# Builds the wheel and the npm archive, and installs them with their drivers into new projects below DIR.
set -euo pipefail
python=$1
testdata=$(cd "$(dirname "$0")" && pwd)
client=$testdata/../../../../client
cd "$2"

cp -r "$client/python" source # a build leaves files behind
"$python" -m build --wheel --no-isolation --outdir . source
"$python" -m venv --without-pip python
# The project also sees the packages of PYTHON. --system-site-packages would miss those of a virtual environment.
site='import sysconfig; print(sysconfig.get_path("purelib"))'
"$python" -c "$site" >"$(python/bin/python -c "$site")/libraries.pth"
python/bin/python -m pip install --no-index ./*.whl
cp "$testdata/driver.py" python

(cd "$client/node" && npm pack --pack-destination "$2")
mkdir node
cd node
echo '{"private": true}' >package.json
npm install --offline --no-audit --no-fund ../*.tgz
ln -s "$testdata/node_modules/express" node_modules
cp "$testdata/driver.mjs" .
echo 'export { Client } from "jatah";' >entry.mjs
esbuild entry.mjs --bundle --minify --platform=node --format=cjs --outfile=bundle.cjs
esbuild entry.mjs --bundle --minify --platform=node --format=esm --outfile=bundle.mjs
