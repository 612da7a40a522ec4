# Makes `namePrefix` and `nameSuffix` change the annotations from which the pods take the names of their Services.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - { kind: StatefulSet, path: spec/template/metadata/annotations/portcullis\/service }
      - { kind: StatefulSet, path: spec/template/metadata/annotations/portcullis\/peers }
