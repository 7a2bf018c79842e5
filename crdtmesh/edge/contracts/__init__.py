"""Contracts: users' own `.proto` services, served by actors.

A service maps to the actor of the same name, and a method to an action. Clients call it by gRPC, Connect, gRPC-Web, or
HTTP with JSON (`google.api.http` transcoding). Start with `services`, which turns a request into a call.
"""
