FROM python:3.15-slim
COPY --from=library . /library
# Add the packages that your computations need.
RUN pip install --no-cache-dir distributed==2027.1.0 /library
