# Settings of the documentation site. scripts/build_docs.py adds the navigation.
site_name: crdtmesh
docs_dir: pages
site_dir: site
use_directory_urls: false
theme:
  font: false  # the default fonts would be loaded from Google
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
extra:
  generator: false
extra_javascript:
  - assets/mermaid.js  # without it, the theme would load Mermaid from a CDN
validation:
  invalid_links: true
  invalid_link_anchors: true
markdown_extensions:
  - tables
  - toc:
      permalink: true
      toc_depth: 3
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
