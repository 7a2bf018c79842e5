"""Large meshes: what a start and an idle node cost, and a site whose machines are switched off at night."""
