# An image like that of `cargo xtask dist`, but without profile-guided optimisation: docker build -t strongroom .
# On two cores this takes about 40 minutes.

FROM rust:1.100-trixie AS build
WORKDIR /source
COPY . .
RUN cargo xtask dist --native

FROM scratch
COPY --from=build /source/target/dist/image /
COPY --from=build --chown=65532:65532 /source/target/dist/image/var/lib /var/lib
USER 65532:65532
ENV PATH=/usr/bin STRONGROOM_DEV_DIR=/var/lib/strongroom/dev STRONGROOM_DEV_LISTEN=0.0.0.0
WORKDIR /var/lib/strongroom
VOLUME /var/lib/strongroom
EXPOSE 4566 7400
HEALTHCHECK --interval=2s --timeout=5s --start-period=60s CMD ["strongroom", "health"]
ENTRYPOINT ["strongroom"]
