# The settings of the documentation site. `cargo x build docs` builds it.
site_name: Pinfold
docs_dir: ../../docs
site_dir: ../../target/site
use_directory_urls: false
hooks: [hooks.py]
extra_css: [site.css]

theme:
  name: material
  font: false
  features:
    - content.code.copy
    - content.tabs.link
    - navigation.footer
    - search.highlight
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: teal }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal }

validation:
  omitted_files: warn
  anchors: warn
not_in_nav: /source/

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../../python/src]
          options:
            allow_inspection: false
            docstring_style: sphinx
            docstring_options: { warnings: false }
            docstring_section_style: list
            extensions: [griffe_inherited_docstrings]
            filters: ["!^_"]
            inherited_members: true
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false

markdown_extensions:
  - sane_lists
  - tables
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
  - pymdownx.tabbed: { alternate_style: true }
