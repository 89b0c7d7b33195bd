# `npm run generate` regenerates src/generated from the API definition.
version: v2
clean: true
inputs:
  - directory: ../..
    paths: [../../flotilla]
plugins:
  - local: protoc-gen-es
    out: src/generated
    opt: [target=ts, import_extension=js]
